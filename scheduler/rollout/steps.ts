import { assert } from "../../lib/assert.ts";
import type { Millis } from "../../lib/millis.ts";
import { isWorking, passedCheck } from "../../state/tasks/check-task.ts";
import type { PlanAction } from "../../state/command.ts";
import type { NodeId } from "../../state/ids.ts";
import { type Canary, canaryId, NO_REQUESTS, type Tallies } from "../../state/jobs/canary.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isAway, isSickMove, outlivesNode } from "../../state/tasks/maintenance.ts";
import {
  counts,
  hasOldVersion,
  isOutdated,
  isStartedBy,
  mayAdvance,
  MONITOR_MS,
  openCanary,
  openRollout,
  type Rollout,
  type RolloutFailure,
  type RolloutRules,
  rulesOf,
  versionBeside,
} from "../../state/jobs/rollout.ts";
import { isStep } from "../../state/jobs/steps.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isLive, isSuccessor, isTerminal, isUp, type Task } from "../../state/tasks/task.ts";
import { burstEndsAt } from "../reconcile.ts";
import { hasHostPort } from "../../state/jobs/update-order.ts";
import { mayResume, overlaps } from "../../state/jobs/overlap.ts";
import {
  type AnswerFacts,
  awaitsBaseline,
  historyOf,
  type Standing,
  standingOf,
  visitorsVerdict,
} from "./answers.ts";
import { awaitsBackendBaseline, backendHistory, backendStanding } from "./backend-verdict.ts";
import type { BackendUpdate } from "./backends.ts";
import { same } from "../../state/equal.ts";
import { type CanaryFacts, canaryStep } from "./canary.ts";
import { lacksDatabase } from "../databases.ts";
import { moveDueMs, moveFailed, sidecarFailure } from "./failed-moves.ts";
import { hasWaitedOut, portWait } from "./ports.ts";
import type { Room } from "./room.ts";
import { deadlineOf, failureOf, passesAt, startOf, type Terms } from "./trial.ts";
import { needsAddress } from "../../state/overlay/membership.ts";
import { waitsForProxy } from "../../state/overlay/traefik/waiting.ts";
import { isReplicaSet } from "../../state/data/disruption.ts";
import { patienceMs, sparedUntilMs } from "../../state/jobs/first-start.ts";
import { waitsForItsNode } from "../../state/tasks/reason.ts";

/** How long a rollout waits for room before it fails. Other tasks may just be stopping. */
export const ROOM_WAIT_MS = 15_000;
/**
 * How long an update stands still after the service has lost a node. If only orch restarts there,
 * the machine meanwhile sends its connections to the old tasks.
 */
export const LOSS_WAIT_MS = 15_000;

export interface StepContext {
  readonly job: Job;
  readonly service: ServiceSpec;
  /** The tasks of each slot that the service should have. */
  readonly slots: readonly (readonly Task[])[];
  readonly now: Millis;
  /** False while the new version waits for another service. */
  readonly mayUpdate: boolean;
  /** Whether it waits for an update that is paused, which only a user can change. */
  readonly isBehindPause: boolean;
  readonly wait: Terms["wait"];
  readonly room: Room;
  /** Whether the manager knows from the task's own node that the task runs. */
  readonly isSeen: (task: Task) => boolean;
  readonly hasLostEngine: (task: Task) => boolean;
  /** Whether the other replicas forbid taking the task away now. */
  readonly isHeld: (task: Task) => boolean;
  readonly isOnLeavingNode: (task: Task) => boolean;
  readonly databases: () => CanaryFacts["databases"];
  /** Null until this manager has asked the proxies. */
  readonly tallies: Tallies | null;
  readonly answers: AnswerFacts["answers"];
  readonly judged: Pick<AnswerFacts, "update" | "step" | "isHeir" | "isBrokenByRelease">;
  readonly backend: BackendUpdate | null;
  /** Adds a step to the plan. Returns false if the plan is full. */
  readonly add: (action: PlanAction) => boolean;
  /** Adds a step after all other steps of the job. */
  readonly addLast: (action: PlanAction) => void;
  readonly wakeAt: (atMs: Millis) => void;
}

/** How often the scheduler asks again whether the node of a new task has a session. */
const SEEN_WAIT_MS = 500;

interface Slot {
  readonly tasks: readonly Task[];
  readonly current: Task;
  /** The last task that was started beside `current` to replace it. It may have ended. */
  readonly successor: Task | undefined;
  /** Its replaced tasks that only wait for a proxy, on nodes with room for that (decision 0095). */
  readonly awaitingPoll: readonly Task[];
}

/** Plans the next steps of a service's rollout, and of the moves of its tasks. */
export function planReplacements(context: StepContext): void {
  new Replacements(context).plan();
}

class Replacements {
  readonly #context: StepContext;
  readonly #rollout: Rollout | null;
  readonly #canary: Canary | null;
  readonly #rules: RolloutRules;
  readonly #terms: Terms;
  readonly #slots: readonly Slot[];
  readonly #answers: AnswerFacts;
  /** When a task of this rollout last passed its trial. Null if none has. */
  #promotedAtMs: Millis | null = null;
  /** A task of this rollout that shows which ports its version has. */
  #proven: Task | undefined;

  constructor(context: StepContext) {
    this.#context = context;
    this.#rollout = openRollout(context.job, context.service.name);
    this.#canary = openCanary(this.#rollout);
    this.#rules = rulesOf(context.service, this.#rollout);
    const { job, service, wait, slots, room } = context;
    this.#answers = {
      ...context,
      ...context.judged,
      lacksDatabase: () => lacksDatabase(context.databases()),
      isDue: (atMs) => this.#isDue(atMs),
    };
    const hasCompleted = (task: Task): boolean =>
      task.state === "complete" &&
      task.desired === "running" &&
      !task.isCheck &&
      hasOldVersion(job, task);
    const hasWorked = this.#rollout !== null && this.#rollout.from !== null;
    this.#terms = { service, wait, mustLast: hasWorked && !slots.flat().some(hasCompleted) };
    // The tasks of a canary's earlier attempts were not blamed.
    const sinceMs = this.#rollout?.canary?.attemptAtMs ?? 0;
    this.#slots = context.slots.flatMap((tasks) => {
      const current = tasks.at(-1);
      if (current === undefined) return [];
      const successor =
        tasks.find(isSuccessor) ??
        tasks.findLast(
          ({ trial, previous, createdAtMs }) =>
            trial === "beside" && previous === current.id && createdAtMs >= sinceMs,
        );
      const awaitingPoll = tasks.filter(
        (task) => waitsForProxy(task, tasks, service) && !room.lacksMemory(task),
      );
      return { tasks, current, successor, awaitingPoll };
    });
    for (const { current } of this.#slots)
      if (current.promotedAtMs !== undefined && this.#isNew(current)) {
        this.#promotedAtMs = Math.max(this.#promotedAtMs ?? 0, current.promotedAtMs);
        if (hasWaitedOut(current)) this.#proven = current;
      }
  }

  plan(): void {
    if (this.#canary !== null && this.#stepsCanary(this.#canary)) return;
    const failure = this.#canary === null ? this.#firstFailure() : null;
    if (failure !== null) return this.#record(failure);
    if (this.#stepsAnswers()) return;
    const isStuck = this.#context.isBehindPause && this.#rollout?.kind === "update";
    if (isStuck && (this.#canary !== null || this.#slots.some((slot) => this.#needsUpdate(slot))))
      return this.#record("pause");
    if (this.#waitsForNode()) return;
    for (const slot of this.#slots) this.#judge(slot);
    if (!this.#finish()) this.#beginTurns();
  }

  /** Records the next step of the canary, if it has one. Returns whether it has. */
  #stepsCanary(canary: Canary): boolean {
    const { job, service, tallies, mayUpdate, now, isOnLeavingNode } = this.#context;
    assert(service.canary !== undefined, "a canary ends when its service loses the key");
    const old = this.#slots.filter(({ current }) => isOutdated(job, current));
    const slots = old.map((slot) => {
      const { current, successor } = slot;
      const fresh = successor && this.#isNew(successor) ? successor : undefined;
      const failure = fresh ? this.#failureOf(fresh, slot) : null;
      const isReady = fresh !== undefined && failure === null && this.#hasPassed(fresh, slot);
      const isLeaving = current.moving !== undefined || (fresh ? isOnLeavingNode(fresh) : false);
      return { current, fresh, failure, isReady, isLeaving };
    });
    const id = canaryId(job.name, service.name, canary.servesAtMs ?? 0);
    const step = canaryStep(canary, {
      service,
      config: service.canary,
      slots,
      databases: this.#context.databases(),
      mayUpdate,
      // A proxy does not report a canary whose task is not ready just then.
      tally: tallies?.get(id) ?? (tallies && !canary.tally?.old.requests ? NO_REQUESTS : null),
      now,
      isDue: (atMs) => this.#isDue(atMs),
    });
    if (step === null) return false;
    const which = { job: job.name, service: service.name, version: job.version };
    if ("cause" in step) this.#record(step);
    else this.#context.addLast({ kind: "canary", ...which, canary: step });
    return true;
  }

  /** Records what the answers of the tasks show. Returns whether the update must stand still. */
  #stepsAnswers(): boolean {
    const facts = this.#answers;
    const [{ update }, { backend }] = [facts, this.#context];
    const news = backend && backendHistory(backend, facts);
    if (news && !same(news, backend.update.answers)) this.#record(news);
    if (update === null) return false;
    const fresh = this.#slots.flatMap((slot) => {
      const task = this.#newTaskOf(slot);
      return task !== undefined && isUp(task)
        ? { task, standing: this.#standingOf(task, slot) }
        : [];
    });
    const verdict = visitorsVerdict(
      facts,
      fresh.map(({ task }) => task),
    );
    if (verdict !== null && verdict !== "holds") this.#record(verdict);
    if (verdict !== null) return true;
    const history = historyOf(facts, update);
    const [awaited] = fresh.flatMap(
      ({ standing }) => (standing.kind === "waits" && standing.awaited) || [],
    );
    const answers = history && { ...history, ...(awaited && { awaited }) };
    if (answers !== null && !same(answers, update.answers)) this.#record(answers);
    return fresh.some(
      ({ task, standing }) => task.trial === undefined && standing.kind === "waits",
    );
  }

  /** Until a task is up and has its ports, the other rules of its trial apply. */
  #standingOf(task: Task, { tasks, current }: Slot): Standing {
    const isNew =
      task.trial === undefined ? this.#isNew(task) : !isOutdated(this.#context.job, task);
    const isReady = isNew && isUp(task) && portWait(task, tasks)?.untilMs !== Infinity;
    return isReady ? standingOf(this.#answers, task, current) : { kind: "passes" };
  }

  /** The task that this rollout has started in a slot that has not failed. */
  #newTaskOf(slot: Slot): Task | undefined {
    if (!mayAdvance(this.#rollout, slot.current.slot) || hasNoPlace(slot)) return undefined;
    const task = this.#needsUpdate(slot) ? slot.successor : slot.current;
    return task && this.#isNew(task) ? task : undefined;
  }

  /** Whether a node of the service has just fallen silent, so it cannot learn new addresses. */
  #waitsForNode(): boolean {
    const rollout = this.#rollout;
    if (rollout?.state !== "running" || rollout.from === null) return false;
    if (!needsAddress(this.#context.service)) return false;
    const isJustLost = ({ state, finishedAtMs }: Task): boolean =>
      state === "lost" && !this.#isDue((finishedAtMs ?? 0) + LOSS_WAIT_MS);
    return this.#slots.some(({ tasks, current }) => {
      if (tasks.some(isJustLost)) return true;
      return counts(current) && !this.#context.hasLostEngine(current) && !this.#isSeen(current);
    });
  }

  /** Whether this rollout has started the task. */
  #isNew(task: Task): boolean {
    return isStartedBy(this.#rollout, this.#context.job, task);
  }

  #isDue(atMs: Millis): boolean {
    if (atMs > this.#context.now && atMs !== Infinity) this.#context.wakeAt(atMs);
    return atMs <= this.#context.now;
  }

  #isSeen(task: Task): boolean {
    const { isSeen, hasLostEngine, wakeAt, now } = this.#context;
    if (isSeen(task) && !hasLostEngine(task)) return true;
    wakeAt(now + SEEN_WAIT_MS);
    return false;
  }

  #record(step: Extract<PlanAction, { kind: "rollout" }>["step"]): void {
    const { job, service, slots, addLast } = this.#context;
    const which = { job: job.name, service: service.name, version: job.version };
    addLast({ kind: "rollout", ...which, slots: slots.length, step });
  }

  #firstFailure(): RolloutFailure | null {
    for (const slot of this.#slots) {
      const task = this.#newTaskOf(slot);
      const failure = task ? this.#failureOf(task, slot) : null;
      if (failure !== null) return failure;
    }
    return null;
  }

  #failureOf(task: Task, slot: Slot): RolloutFailure | null {
    const standing = this.#standingOf(task, slot);
    if (standing.kind === "fails")
      return { slot: task.slot, cause: "answers", detail: standing.detail };
    const failure = failureOf(task, this.#terms, this.#context.now);
    const wait = failure === null && isUp(task) ? portWait(task, slot.tasks) : null;
    if (wait?.untilMs !== Infinity || !this.#isDue(deadlineOf(task, this.#terms))) return failure;
    const hint = task.trial === "beside" ? "; if it waits for that task, use stop-first" : "";
    const detail = `it does not listen on port ${wait.port}, so it cannot serve what the old task did${hint}`;
    return { slot: task.slot, cause: "deadline", detail };
  }

  #needsUpdate({ current }: Slot): boolean {
    return isOutdated(this.#context.job, current) && mayAdvance(this.#rollout, current.slot);
  }

  /** Promotes the slot's task on trial when it has passed, or stops a needless successor. */
  #judge(slot: Slot): void {
    const { job, add } = this.#context;
    const { current, successor } = slot;
    const isMoving = current.movedFrom !== undefined && !mayAdvance(this.#rollout, current.slot);
    if (isMoving && isAway(current) && this.#holdsMove(slot)) return;
    if (current.trial === "alone" && (isMoving || !isOutdated(job, current)))
      this.#promote(current, slot);
    // The update that has put it on trial is over. It serves, so it must wait for its turn.
    else if (current.trial === "alone" && isUp(current) && this.#mayBeFallback(current))
      add({ kind: "promote", task: current.id, version: job.version, attempts: current.attempts });
    if (successor === undefined) return;
    const isUpdate = this.#needsUpdate(slot);
    const isMove = current.moving !== undefined && (isLive(current) || outlivesNode(slot.tasks));
    const isWanted = isUpdate
      ? !isOutdated(job, successor)
      : isMove && isOutdated(job, successor) === isOutdated(job, current);
    if (isWanted && !isUpdate && isLive(current) && this.#failsMove(successor, slot)) return;
    if (isWanted && isUpdate && this.#canary !== null) return;
    if (isWanted && this.#failureOf(successor, slot) === null) this.#promote(successor, slot);
    else if (isLive(successor))
      add({ kind: "stop", task: successor.id, reason: { code: "trial-ended" } });
  }

  /** Whether a task that has moved may not pass now. Its sidecars must run beside it first. */
  #holdsMove(slot: Slot): boolean {
    const { room, now } = this.#context;
    const { current } = slot;
    const missing = isUp(current) ? room.missingSidecars(current) : [];
    const isLate = missing.length > 0 && this.#isDue(deadlineOf(current, this.#terms));
    const failure = sidecarFailure(current, missing, isLate, now);
    return this.#failsMove(current, slot, failure) || (missing.length > 0 && !isLate);
  }

  /** Records it if this replacement of a moving task has just failed. Returns whether it has. */
  #failsMove(failed: Task, slot: Slot, ofSidecar: RolloutFailure | null = null): boolean {
    const { room, now, add } = this.#context;
    const { current } = slot;
    if (current.moveFailure?.task === failed.id) return false;
    const isRejected = failed.state === "rejected" && failed.desired === "running";
    const failure = isRejected
      ? ({ slot: failed.slot, cause: "rejected", detail: failed.message } as const)
      : (this.#failureOf(failed, slot) ?? ofSidecar);
    if (failure !== null) add(moveFailed({ current, failed, failure }, room, now));
    return failure !== null;
  }

  #promote(task: Task, slot: Slot): void {
    const { job, add } = this.#context;
    if (this.#hasPassed(task, slot))
      add({ kind: "promote", task: task.id, version: job.version, attempts: task.attempts });
  }

  #hasPassed(task: Task, slot: Slot): boolean {
    if (task.state === "complete" && (this.#terms.mustLast || task.isCheck === true)) return false;
    // A paused update has no probes, and its failed task must not get the others' visitors.
    const { kind, failure } = this.#rollout ?? {};
    if (
      kind === "update" &&
      failure?.cause === "answers" &&
      this.#hasFailed(slot) &&
      this.#isNew(task)
    )
      return false;
    if (this.#context.backend !== null && task.trial === "beside" && this.#awaitsBaseline())
      return false;
    const { monitorMs } = this.#rules;
    const isRescue = kind === "rollback" && failure !== null;
    const isProven = this.#promotedAtMs !== null || isRescue;
    const atMs = this.#isNew(task)
      ? passesAt(task, monitorMs, isProven)
      : passesAt(task, Math.min(monitorMs, MONITOR_MS), true);
    if (atMs === null && isLive(task)) this.#isDue(deadlineOf(task, this.#terms));
    if (atMs === null || !this.#isDue(atMs)) return false;
    const portsAtMs = isUp(task) ? (portWait(task, slot.tasks, this.#proven)?.untilMs ?? 0) : 0;
    if (!this.#isDue(portsAtMs) || this.#standingOf(task, slot).kind !== "passes") return false;
    // The task may have ended while the cluster had no manager to hear it.
    return !isLive(task) || this.#isSeen(task);
  }

  #hasFailed({ current }: Slot): boolean {
    return this.#rollout?.failedSlots.includes(current.slot) === true;
  }

  /** Whether a replacement in the slot has begun, and is not over. */
  #hasTurn(slot: Slot): boolean {
    return slot.awaitingPoll.length > 0 || this.#isBusy(slot);
  }

  /** Whether the slot's turn needs more than a proxy's poll. */
  #isBusy(slot: Slot): boolean {
    const { tasks, current, awaitingPoll } = slot;
    const others = tasks.filter((task) => task !== current && !awaitingPoll.includes(task));
    if (others.some(({ state }) => !isTerminal(state))) return true;
    if (current.hasTurn === true) return true;
    if (current.trial === undefined || this.#hasFailed(slot) || hasNoPlace(slot)) return false;
    // Its turn must not keep the replica for which it waits from being replaced.
    if (this.#needsUpdate(slot) && this.#context.isHeld(current)) return false;
    return !["failed", "complete", "stopped"].includes(current.state);
  }

  /** Ends a running rollout that has nothing left to do. Returns whether it has done so. */
  #finish(): boolean {
    const { job, slots } = this.#context;
    if (this.#rollout?.state !== "running" || this.#slots.length < slots.length) return false;
    const isOld = ({ current }: Slot): boolean => isOutdated(job, current);
    // Without replicas a canary waits for the next one.
    if (this.#canary !== null && (slots.length === 0 || this.#slots.some(isOld))) return false;
    let watchedMs = 0;
    for (const slot of this.#slots) {
      const { current } = slot;
      if (this.#hasTurn(slot) || (this.#needsUpdate(slot) && !isIdle(current))) return false;
      if (this.#isNew(current) && counts(current) && !this.#hasFailed(slot))
        watchedMs = Math.max(watchedMs, startOf(current) + this.#rules.monitorMs);
    }
    // Idle slots get the new version when the rollout is over, so one slot must have tried it.
    if (this.#promotedAtMs === null && this.#slots.some((slot) => this.#needsUpdate(slot)))
      return false;
    if (this.#stepsFrontends() || !this.#isDue(watchedMs) || this.#awaitsTrial()) return false;
    const isLeft = (slot: Slot): boolean => this.#hasFailed(slot) && isOutdated(job, slot.current);
    this.#record(this.#slots.some(isLeft) ? "pause" : "done");
    return true;
  }

  /** Records what the frontends of a backend answer. Returns whether its update must not end. */
  #stepsFrontends(): boolean {
    const { job, backend } = this.#context;
    const task = this.#slots.map(({ current }) => current).findLast(counts);
    const { answers } = backend?.update ?? {};
    if (!backend || !answers || task === undefined || isOutdated(job, task)) return false;
    const standing = backendStanding(backend, this.#answers, task);
    if (standing.kind === "fails")
      this.#record({ slot: task.slot, cause: "answers", detail: standing.detail });
    else if (standing.kind === "waits" && standing.awaited) {
      const next = { ...answers, awaited: standing.awaited };
      if (!same(next, answers)) this.#record(next);
    }
    if (standing.kind !== "passes") return true;
    const { needsUpdateOf = [] } = standing;
    if (same(needsUpdateOf, answers.needsUpdateOf ?? [])) return false;
    this.#record({ ...answers, needsUpdateOf });
    return true;
  }

  #awaitsBaseline(): boolean {
    const { backend } = this.#context;
    return backend ? awaitsBackendBaseline(backend, this.#answers) : awaitsBaseline(this.#answers);
  }

  /** Whether the first trial of an update may go on when its node returns. It may yet fail. */
  #awaitsTrial(): boolean {
    if (this.#rollout?.kind !== "update" || this.#promotedAtMs !== null) return false;
    return this.#slots.some((slot) => this.#mayResumeTrial(slot));
  }

  #mayResumeTrial(slot: Slot): boolean {
    const lost = slot.tasks.findLast((task) => task.state === "lost" && this.#isNew(task));
    if (lost === undefined || !hasNoPlace(slot)) return false;
    const { message } = slot.current;
    const isAtData = typeof message !== "string" && message.code === "data-elsewhere";
    // A removed node does not return.
    if (isAtData && message.exclusion === null) return false;
    const sinceMs = lost.releasedAtMs ?? lost.createdAtMs;
    return !this.#isDue(sinceMs + patienceMs(this.#context.service));
  }

  /** Whether the update has no better version to return to than that of this outdated task. */
  #mayBeFallback(task: Task): boolean {
    if (this.#rollout?.kind !== "update") return false;
    // The tasks of the service's former name still serve.
    if (this.#answers.isHeir && task.trial !== undefined) return false;
    return this.#rollout.from === null || hasOldVersion(this.#context.job, task);
  }

  /** Whether the slot's task is worth nothing, so that it is replaced out of turn. */
  #isDisposable(slot: Slot): boolean {
    const { current, tasks } = slot;
    if (!this.#needsUpdate(slot) || !isLive(current) || tasks.some(isSuccessor)) return false;
    if (this.#isSpared(current)) return false;
    // It may yet serve while the new version waits, or after a failed migration.
    if (this.#mayBeFallback(current) && (isUp(current) || !this.#context.mayUpdate)) return false;
    if (current.trial !== undefined) return this.#canary === null;
    return this.#rollout?.from === null && !isUp(current) && current.pause !== "unseen";
  }

  /** Whether a rollback that no user has asked for must wait for the task's first start. */
  #isSpared(task: Task): boolean {
    const isRescue = this.#rollout?.kind === "rollback" && this.#rollout.failure !== null;
    return isRescue && !this.#isDue(sparedUntilMs(task));
  }

  #isCanary(slot: Slot): boolean {
    const { successor } = slot;
    if (this.#canary === null || successor === undefined) return false;
    return this.#needsUpdate(slot) && isUp(successor);
  }

  #beginTurns(): void {
    const { parallelism, delayMs } = this.#rules;
    const excused = this.#slots.filter(
      (slot) =>
        !counts(slot.current) &&
        (this.#hasFailed(slot) || hasNoPlace(slot) || slot.current.state === "complete"),
    );
    const promised = Math.max(0, this.#context.slots.length - excused.length - parallelism);
    const { isHeld: mustStay, service } = this.#context;
    const disposable = this.#slots.filter(
      (slot) => this.#isDisposable(slot) && !mustStay(slot.current),
    );
    // With all slots promised, `apply` spares a task that has become healthy since this plan.
    for (const { current } of disposable) this.#retire(current, this.#context.slots.length);
    if (disposable.length > 0) return;
    // A canary may serve for hours, and must not keep other tasks from moving.
    const inTurn = this.#slots.filter((slot) => !this.#isCanary(slot));
    let turns = inTurn.filter((slot) => this.#hasTurn(slot)).length;
    let busy = inTurn.filter((slot) => this.#isBusy(slot)).length;
    const awaitingPoll = this.#slots.flatMap((slot) => slot.awaitingPoll);
    const healthy = new Set(
      this.#slots.filter(({ current }) => counts(current) && this.#isSeen(current)),
    );
    const nextMs = this.#promotedAtMs === null ? 0 : this.#promotedAtMs + delayMs;
    const mayUpdate = this.#context.mayUpdate && this.#isDue(nextMs) && !this.#awaitsTrial();
    const waiting = this.#slots.filter((slot) => {
      const { current } = slot;
      if (this.#isBusy(slot)) return false;
      if (this.#needsUpdate(slot)) return mayUpdate && (isLive(current) || isIdle(current));
      return current.moving !== undefined && isLive(current);
    });
    let failure: RolloutFailure | null = null;
    let isHeld = false;
    for (const slot of waiting.toSorted((a, b) => rank(a) - rank(b))) {
      if (busy >= parallelism) break;
      if (isIdle(slot.current) && (turns > 0 || failure !== null)) break;
      const others = healthy.size - Number(healthy.has(slot));
      const mayStop = others >= promised || !counts(slot.current);
      const isEarly = turns >= parallelism || slot.awaitingPoll.length > 0;
      const begun = this.#begin(slot, promised, mayStop, isEarly ? awaitingPoll : null);
      if (begun === "full") return;
      if (begun === "stopped") healthy.delete(slot);
      if (typeof begun === "object") failure ??= begun;
      else if (begun === "held") isHeld ||= this.#needsUpdate(slot);
      else if (begun !== "cannot") {
        busy += 1;
        if (slot.awaitingPoll.length === 0) turns += 1;
        // Whether another replica may go depends on this step.
        if (isReplicaSet(service)) return;
      }
    }
    if (turns > 0) return;
    const sinceMs = Math.max(nextMs, this.#rollout?.startedAtMs ?? 0);
    if (failure !== null) {
      if (this.#isDue(sinceMs + ROOM_WAIT_MS)) this.#record(failure);
    } else if (isHeld && this.#isDue(sinceMs + patienceMs(this.#context.service)))
      this.#failHolder(this.#slots.filter((slot) => !excused.includes(slot)));
  }

  /**
   * Fails a slot that has the new version, but stays down, so that no other task may stop. Its task
   * is not on trial, for example because it replaces one that was lost after it had passed.
   */
  #failHolder(slots: readonly Slot[]): void {
    const { job, now } = this.#context;
    for (const { current } of slots) {
      if (counts(current) || isOutdated(job, current)) continue;
      const { slot, message: detail, startedAtMs } = current;
      const failure = failureOf(current, this.#terms, now);
      if (failure !== null) return this.#record(failure);
      // A task that has run before may just be coming back from a reboot.
      if (isLive(current) && startedAtMs === null && this.#isDue(deadlineOf(current, this.#terms)))
        return this.#record({ slot, cause: "deadline", detail });
    }
  }

  /**
   * Begins to replace the task of a slot. Returns a failure if an update fits on no node, and
   * `held` if the promised healthy count forbids it. `aheadOf`: the tasks that await a poll, if
   * the turn begins ahead of their end. It then stops nothing, and lack of room only delays it.
   */
  #begin(
    slot: Slot,
    promised: number,
    mayStop: boolean,
    aheadOf: readonly Task[] | null,
  ): "started" | "stopped" | "soon" | "cannot" | "held" | "full" | RolloutFailure {
    const { job, service, room, add } = this.#context;
    const { current, successor, tasks } = slot;
    const stop = (): "stopped" | "full" => (this.#retire(current, promised) ? "stopped" : "full");
    const isUpdate = this.#needsUpdate(slot);
    const isCanary = isUpdate && this.#canary !== null;
    if (isCanary && (!counts(current) || this.#canary?.suspectedAtMs !== undefined))
      return "cannot";
    if (isIdle(current)) return stop();
    if (this.#isSpared(current)) return "cannot";
    if (this.#context.isHeld(current)) return "held";
    const { spec } = versionBeside(job, service, current);
    const isRetry = successor?.state === "rejected" && !isOutdated(job, successor);
    const isHealing = !isUpdate && isSickMove(current);
    if (!isUpdate) {
      if (!this.#isDue(moveDueMs(current, successor))) return "cannot";
      if (!isHealing && !room.mayMove(current, spec)) return "cannot";
    } else if (!isRetry && !this.#isDue(burstEndsAt(tasks, current))) return "soon";
    const { order } = this.#rules;
    const isStartFirst = overlaps(job, current, spec, order) && !isStep(job.spec, service.name);
    if (aheadOf !== null && (!isStartFirst || room.isCrowded(current, spec, aheadOf)))
      return "cannot";
    if (isCanary && !isStartFirst) return { slot: current.slot, cause: "not-beside", detail: "" };
    if (!isStartFirst && (isHealing || this.#awaitsBaseline())) return "cannot";
    if (!isStartFirst && !mayStop) return "held";
    const place = room.place(current, spec);
    const rejections = isRetry ? successor.rejections + 1 : 0;
    const stopFor = (node: NodeId | null): "started" | "stopped" | "full" => {
      const needsCheck = spec.image !== null && isWorking(current) && !mayResume(current, spec);
      if (!needsCheck || node === null || this.#isChecked(slot, node)) return stop();
      return add(room.check(current, node, rejections)) ? "started" : "full";
    };
    if (!("code" in place)) {
      if (!isUpdate && !isHealing && place.node === current.node) return "cannot";
      if (!isStartFirst) return stopFor(room.nodeAfter(current, spec, place));
      return add(room.successor(current, place, rejections)) ? "started" : "full";
    }
    if (!isUpdate || aheadOf !== null || place.code === "waits-for") return "cannot";
    const insists = isCanary || (isStartFirst && order !== null && !hasHostPort(spec));
    if (insists || !room.fitsInstead(current, spec, place))
      return { slot: current.slot, cause: "no-room", detail: place };
    return mayStop ? stopFor(current.node) : "held";
  }

  /** Whether the node has passed a check for the version that the slot's next task will have. */
  #isChecked(slot: Slot, node: NodeId): boolean {
    const check = passedCheck(slot.tasks);
    return (
      check?.node === node && !(this.#needsUpdate(slot) && isOutdated(this.#context.job, check))
    );
  }

  #retire({ id }: Task, promised: number): boolean {
    const { job, add } = this.#context;
    return add({ kind: "retire", task: id, version: job.version, promised });
  }
}

/** Whether the task does not run, and probably will not do so soon. */
function isIdle({ state }: Task): boolean {
  return state === "pending" || state === "failed" || state === "complete" || state === "rejected";
}

/**
 * Whether the slot has never had a node, or its data is on a node that may never come back. A
 * rollout does not wait for such a slot.
 */
export function hasNoPlace({
  tasks,
  current: { state, message },
}: Pick<Slot, "tasks" | "current">): boolean {
  if (state !== "pending") return false;
  if (tasks.every(({ node }) => node === null)) return true;
  if (!waitsForItsNode(message)) return false;
  return message.exclusion === null || message.exclusion.filter === "down";
}

/** The order of turns. Tasks that are not up come first, because nobody misses them. */
function rank({ current }: Slot): number {
  if (isIdle(current)) return 4;
  if (!isUp(current)) return 0;
  if (current.isActive) return 3;
  return current.moving === undefined ? 2 : 1;
}
