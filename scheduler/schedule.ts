import { isRescued } from "../state/data/verdict.ts";
import { openTakeOver } from "../state/data/take-overs.ts";
import type { Millis } from "../lib/millis.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { PlanAction } from "../state/command.ts";
import { isUnknown } from "../state/tasks/engine.ts";
import { taskId } from "../state/ids.ts";
import { type Job, serviceVersion } from "../state/jobs/job.ts";
import { missingRollout } from "../state/jobs/old-tasks.ts";
import { mayHaveBegun } from "../state/tasks/one-start.ts";
import type { Exclusion, Reason, TaskMessage } from "../state/tasks/reason.ts";
import type { ServiceSpec } from "../state/spec.ts";
import type { Task } from "../state/tasks/task.ts";
import type { BusyNodes } from "./busy-nodes.ts";
import { type MassFailureHold, massFailureHold, holdsReplacement } from "./mass-failure.ts";
import { type Calendar, timetableSteps } from "./batch/timetable.ts";
import { expectedArrivals } from "./data/arrivals.ts";
import { wantedSlots } from "./slots.ts";
import { byPriority, planClaims } from "./preemption/claims.ts";
import type { Placement } from "./placement/choice.ts";
import type { NodePool } from "./placement/node-pool.ts";
import { PassCache } from "./pass-cache.ts";
import { Placer, type ServicePlacer } from "./placement/place.ts";
import { Moves } from "./maintenance/moves.ts";
import { patienceMs, waitForLostNode } from "./maintenance/patience.ts";
import { avoiding, failedNodes } from "./failed-nodes.ts";
import { lastStarted, type PlacementRequest, type ServiceDiff } from "./reconcile.ts";
import {
  delaysReplacementUntil,
  isUnobserved,
  type LostSince,
  mayLackWatchdog,
  replacementDelay,
} from "./replacement-delay.ts";
import { firstWait, type IsSeenRunning, isWaiting, mayRollOut, releasedAt } from "./start-order.ts";
import { openRollout, updatesAhead, versionAfter } from "../state/jobs/rollout.ts";
import type { Answers } from "../state/ingress/answers.ts";
import { judgedParts } from "./rollout/answers.ts";
import { backendUpdate } from "./rollout/backends.ts";
import type { Tallies } from "../state/jobs/canary.ts";
import { databasesOf } from "./databases.ts";
import { isLeaving } from "./rollout/canary.ts";
import { stepFailure } from "./rollout/failed-steps.ts";
import { Room } from "./rollout/room.ts";
import { serviceAhead } from "./rollout/sequence.ts";
import { planReplacements } from "./rollout/steps.ts";
import { diffOf, diffsOf, goesFirst, NO_SLOTS } from "./service-diffs.ts";
import { same } from "../state/equal.ts";
import { expiresAt } from "./batch/expiry.ts";
import { holdOn } from "../state/data/disruption.ts";
import { awaitedSnapshots, isJobHeld } from "../state/job-snapshots/snapshots.ts";
import { anchorOf } from "../state/data/ties.ts";
import { serviceNamed } from "../state/jobs/service-index.ts";

export interface Schedule {
  readonly actions: readonly PlanAction[];
  /**
   * Whether steps were left out because the budget was too small. If so, another pass should follow
   * immediately.
   */
  readonly hasMore: boolean;
  /** When the next pass is due even if the state does not change. Null if nothing waits. */
  readonly wakeAtMs: Millis | null;
  /** The last job that the pass came to. The next pass needs it. Null if there are no jobs. */
  readonly lastJob: string | null;
}

/** What a pass needs to know besides the replicated state. */
export interface PassOptions {
  readonly busyNodes: BusyNodes;
  /** The `sharePercent` of `massFailureHold`. With 100 there is never a mass-failure hold. */
  readonly massFailurePercent: number;
  readonly lostSince: LostSince;
  /** Absent in a preview, in which no run of a schedule begins. */
  readonly calendar?: Calendar;
  /**
   * Whether the task's node has told this manager that the task runs. The state is not enough:
   * after a power failure, it still shows tasks as running on nodes that are not back yet.
   */
  readonly isSeenRunning: IsSeenRunning;
  /** What the proxies have counted for canaries. Absent until this manager has asked them. */
  readonly tallies?: Tallies | undefined;
  /** What probes and proxies have found. Absent until this manager has asked. */
  readonly answers?: Answers | undefined;
  /**
   * The `lastJob` of the last pass, or null. This pass begins with the job after it. So a job that
   * always needs the whole budget does not keep the others waiting.
   */
  readonly lastJob: string | null;
}

/** This many ports of a task count as one more step in the budget of a pass. */
const PORTS_PER_STEP = 64;

/**
 * Makes one scheduling pass. It compares every job with its tasks, and plans at most `budget` steps
 * to make them match. The steps are valid if they are applied to this state in this order. The
 * state is not changed, and the same state, time and options always give the same steps.
 */
export function schedule(
  state: ClusterState,
  now: Millis,
  budget: number,
  passOptions: PassOptions,
  cache: PassCache = new PassCache(),
): Schedule {
  const claims = planClaims(state, now);
  if (claims.actions.length > 0) {
    const actions = claims.actions.slice(0, budget);
    return { actions, hasMore: true, wakeAtMs: null, lastJob: passOptions.lastJob };
  }
  for (const id of passOptions.answers?.sick.keys() ?? []) {
    const task = state.tasks.get(id);
    if (task !== undefined) cache.reopen(task.job);
  }
  const { jobs, wakeAtMs: settledUntilMs } = cache.unsettled(state, passOptions.lastJob, now);
  const wakeAtMs = Math.min(settledUntilMs, claims.wakeAtMs ?? Infinity);
  const pass = new Pass(state, budget, passOptions, now, cache);
  const rest = jobs.filter((job) => {
    if (!job.spec.services.some(goesFirst)) return true;
    cache.begin(job);
    for (const service of job.spec.services) {
      if (goesFirst(service) && !job.stopped.includes(service.name))
        pass.fill(job, service, diffOf(state, job, service, now));
    }
    return pass.fillLater();
  });
  for (const job of byPriority(rest)) {
    cache.begin(job);
    // The other steps for this job follow in the next pass, because they depend on these.
    if (pass.leaveLostEngines(job) || pass.markMoves(job)) continue;
    pass.failSteps(job);
    for (const [service, diff] of diffsOf(state, job, now)) pass.fill(job, service, diff);
    for (const service of job.spec.services) pass.release(job, service);
    pass.advanceTimetables(job, passOptions.calendar);
    pass.expire(job);
    pass.fillLater();
    if (pass.full) return pass.finish(job.name, wakeAtMs);
    cache.end(state);
  }
  return pass.finish(passOptions.lastJob ?? [...state.jobs.keys()].at(-1) ?? null, wakeAtMs);
}

/**
 * How long an engine may be silent before its tasks are replaced. A restart or update of an engine
 * takes less time, and in that case it is best to keep its containers.
 */
export const ENGINE_PATIENCE_MS = 15_000;

/** How often the scheduler asks again whether the node of a dependency has a session. */
const SESSION_WAIT_MS = 500;

const NO_TASK = taskId("");

class Pass {
  readonly #state: ClusterState;
  readonly #cache: PassCache;
  #budget: number;
  readonly #moves: Moves;
  readonly #hold: MassFailureHold | null;
  readonly #lostSince: LostSince;
  readonly #isSeenRunning: IsSeenRunning;
  readonly #tallies: Tallies | null;
  readonly #answers: Answers | null;
  readonly #busyNodes: BusyNodes;
  readonly #now: Millis;
  readonly #actions: PlanAction[] = [];
  /** Steps of the current job that can wait until all others are in the plan. */
  #later: PlanAction[] = [];
  /** A step that may give the current job a new version, so that no other can follow it. */
  #last: PlanAction | null = null;
  #pool: NodePool | null = null;
  #placer: Placer | null = null;
  #wakeAtMs: Millis | null = null;
  #full = false;

  constructor(
    state: ClusterState,
    budget: number,
    passOptions: PassOptions,
    now: Millis,
    cache: PassCache,
  ) {
    this.#cache = cache;
    this.#state = state;
    this.#budget = budget;
    this.#moves = new Moves({
      ...passOptions,
      answers: passOptions.answers ?? null,
      state,
      now,
      pool: () => this.#usePool(),
      wakeAt: (atMs) => this.#wakeAt(atMs),
    });
    this.#hold = cache.hasLosses
      ? massFailureHold(state, passOptions.massFailurePercent, now)
      : null;
    this.#lostSince = passOptions.lostSince;
    this.#isSeenRunning = passOptions.isSeenRunning;
    this.#tallies = passOptions.tallies ?? null;
    this.#answers = passOptions.answers ?? null;
    this.#busyNodes = passOptions.busyNodes;
    this.#now = now;
  }

  /** Whether steps were left out because the budget is spent. */
  get full(): boolean {
    return this.#full;
  }

  fill(job: Job, service: ServiceSpec | null, diff: ServiceDiff): void {
    if (service !== null && this.#beginsRollout(job, service)) return;
    const planned = this.#actions.length + this.#later.length;
    if (diff.wakeAtMs !== null) this.#wakeAt(diff.wakeAtMs);
    for (const { task, reason } of diff.stops) this.#add({ kind: "stop", task: task.id, reason });
    for (const task of diff.losses) this.#lose(task);
    if (service !== null && diff.placements.length + diff.failing.length > 0)
      this.#place(job, service, diff);
    if (service !== null && diff.isReplacing) this.#replace(job, service, diff, planned);
    for (const task of diff.forgets) {
      if (this.#hasEnded(job, task) && !this.#isAnchor(job, task))
        this.#later.push({ kind: "forget", task: task.id });
    }
  }

  /** A service that is stopped for a long time must still find its machine. */
  #isAnchor(job: Job, task: Task): boolean {
    const service = job.removing ? undefined : serviceNamed(job.spec, task.service);
    return service !== undefined && anchorOf(this.#state, job, service) === task;
  }

  /** Whether old tasks serve without a rollout or a way back. All other steps depend on these. */
  #beginsRollout(job: Job, service: ServiceSpec): boolean {
    const slots = this.#state.slotsOfJob(job.name).get(service.name) ?? NO_SLOTS;
    if (missingRollout(job, service, slots.values(), this.#now) === null) return false;
    const which = { job: job.name, service: service.name, version: job.version };
    this.#last ??= { kind: "rollout", ...which, slots: slots.size, step: "begin" };
    return true;
  }

  /**
   * Gives up tasks whose engine has not answered for ENGINE_PATIENCE_MS, if another node can run
   * their slots. Returns whether there were any. Tasks of `at-most-one` services stay, because only
   * their engine can say that they have ended.
   */
  leaveLostEngines(job: Job): boolean {
    if (this.#cache.lostEngines.size === 0) return false;
    let count = 0;
    for (const [name, slots] of this.#state.slotsOfJob(job.name)) {
      const service = job.spec.services.find((candidate) => candidate.name === name);
      for (const tasks of slots.values()) {
        // Only the slot's current task needs a replacement.
        for (const task of tasks)
          if (this.#leaveLostEngine(job, task === tasks.at(-1) ? service : undefined, task))
            count += 1;
      }
    }
    return count > 0;
  }

  #leaveLostEngine(job: Job, service: ServiceSpec | undefined, task: Task): boolean {
    const node = task.node === null ? undefined : this.#cache.lostEngines.get(task.node);
    if (node === undefined || !isUnknown(task, node)) return false;
    if (task.spec.partition === "at-most-one") return false;
    const isWanted = job.spec.services.some(({ name }) => name === task.service);
    if (mayHaveBegun(task) && isWanted && !job.stopped.includes(task.service)) return false;
    const isHeld = this.#hold?.down.has(node.id) === true;
    const patientMs =
      (node.engineLostAtMs ?? 0) +
      Math.max(ENGINE_PATIENCE_MS, task.desired === "stopped" ? 0 : patienceMs(service, node));
    const dueMs = Math.max(isHeld ? (this.#hold?.untilMs ?? 0) : 0, patientMs);
    if (dueMs > this.#now) {
      this.#wakeAt(dueMs);
      return false;
    }
    const reason: Reason = { code: "engine-lost", nodeName: node.name };
    const lose: PlanAction = { kind: "lose", task: task.id, reason };
    if (task.desired === "stopped" || service === undefined) return this.#add(lose);
    const slots = this.#state.slotsOfJob(job.name).get(service.name) ?? NO_SLOTS;
    const version = serviceVersion(job, service.name);
    const failed = failedNodes(slots.values(), version, this.#now);
    const { spec } = versionAfter(job, service, task);
    const place = this.#usePlacer()
      .for(job, spec, slots.values())
      .next(task.slot, failed, null, []);
    if ("code" in place || !this.#add(lose)) return false;
    const { slot } = task;
    const request = { slot, pending: null, previous: task, rejections: 0, retryAtMs: 0 };
    this.#add(create(job, service, request, place));
    return true;
  }

  #lose({ id, node }: Task): void {
    const record = node === null ? undefined : this.#state.nodes.get(node);
    const code = record?.liveness === "down" ? "node-lost" : "engine-lost";
    this.#add({ kind: "lose", task: id, reason: { code, nodeName: record?.name ?? "" } });
  }

  /** Releases waiting tasks whose dependencies and snapshots are now ready. */
  release(job: Job, service: ServiceSpec): void {
    if (service.oneOff !== undefined || job.stopped.includes(service.name)) return;
    const slots = this.#state.slotsOfJob(job.name).get(service.name) ?? NO_SLOTS;
    const tasks = [...slots.values()].flat();
    const version = serviceVersion(job, service.name);
    const waiting = tasks.filter(
      (task) => isWaiting(task) && (task.released !== null || task.version >= version),
    );
    if (waiting.length === 0) return;
    // The first release makes a snapshot due, and another one follows when it has ended.
    const isCaptured = awaitedSnapshots(this.#state, job.name, service.name).some(
      ({ request }) => request.kind === "snapshot" && request.isDue,
    );
    const wait = firstWait(this.#state, job, service, this.#isSeenRunning);
    // A session with the node of a dependency may begin without a change of the state.
    if (wait !== null && firstWait(this.#state, job, service) === null) {
      this.#wakeAt(this.#now + SESSION_WAIT_MS);
    }
    const stopped = new Set(
      this.#actions.map((each) =>
        each.kind === "stop" || each.kind === "retire" ? each.task : null,
      ),
    );
    for (const task of waiting.filter(({ id }) => !stopped.has(id))) {
      if (isCaptured && task.released === null) continue;
      const dueMs = wait === null ? 0 : releasedAt(job, task, wait, tasks);
      if (dueMs !== null && dueMs <= this.#now) {
        const reason: Reason = { code: "released", isLate: wait !== null };
        this.#add({ kind: "release", task: task.id, reason });
      } else if (dueMs !== null) this.#wakeAt(dueMs);
    }
  }

  failSteps(job: Job): void {
    this.#last ??= stepFailure(this.#state, job, this.#now, (atMs) => this.#wakeAt(atMs));
  }

  /** Begins and ends the runs of the job's schedules. Their tasks follow in the next pass. */
  advanceTimetables(job: Job, calendar: Calendar | undefined): void {
    for (const next of timetableSteps(this.#state, job, calendar, this.#now)) {
      if (typeof next === "number") this.#wakeAt(next);
      else this.#add(next);
    }
  }

  /** Removes the job of a one-off command that its client has left behind. */
  expire(job: Job): void {
    const atMs = expiresAt(this.#state, job);
    if (atMs === null) return;
    if (atMs > this.#now) this.#wakeAt(atMs);
    else this.#last ??= { kind: "expire", job: job.name, jobIndex: job.modifiedIndex };
  }

  /** Marks the tasks that should leave their nodes. Returns whether any mark changes. */
  markMoves(job: Job): boolean {
    return this.#moves.of(job).filter((action) => this.#add(action)).length > 0;
  }

  /** Adds the steps of the current job that can wait. Returns whether others may follow them. */
  fillLater(): boolean {
    const mayGoOn = this.#last === null;
    for (const action of this.#later) if (!this.#add(action)) break;
    if (this.#last !== null) this.#add(this.#last);
    this.#later = [];
    this.#last = null;
    return mayGoOn;
  }

  finish(lastJob: string | null, othersAtMs: Millis): Schedule {
    this.#wakeAt(othersAtMs);
    return { actions: this.#actions, hasMore: this.#full, wakeAtMs: this.#wakeAtMs, lastJob };
  }

  #usePool(): NodePool {
    return (this.#pool ??= this.#cache.pool(this.#state, this.#busyNodes));
  }

  #usePlacer(): Placer {
    this.#cache.lookAgainAt(0);
    const state = this.#state;
    this.#placer ??= new Placer(state, this.#usePool(), expectedArrivals(state, this.#now));
    return this.#placer;
  }

  #wakeAt(atMs: Millis): void {
    if (atMs === Infinity) return;
    this.#cache.lookAgainAt(atMs);
    this.#wakeAtMs = Math.min(this.#wakeAtMs ?? atMs, atMs);
  }

  #add(action: PlanAction): boolean {
    this.#cache.lookAgainAt(0);
    if (this.#actions.length >= this.#budget) this.#full = true;
    else this.#actions.push(action);
    // A step lists each port of its task, and the plan must fit into one log entry.
    if ("ports" in action) this.#budget -= Math.floor(action.ports.length / PORTS_PER_STEP);
    return !this.#full;
  }

  #place(job: Job, service: ServiceSpec, diff: ServiceDiff): void {
    if (isJobHeld(this.#state, job.name)) return;
    const slots = this.#state.slotsOfJob(job.name).get(service.name) ?? NO_SLOTS;
    const placer = this.#usePlacer().for(job, service, slots.values());
    const { failedNodes: failed } = diff;
    for (const asked of diff.placements) {
      const isCured = asked.previous !== null && isRescued(this.#state, asked.previous);
      const request = isCured ? { ...asked, rejections: 0, retryAtMs: 0 } : asked;
      if (this.#actions.length >= this.#budget) {
        // Another pass is needed to find out whether any of the remaining tasks fits on a node.
        this.#full = true;
        return;
      }
      if (request.retryAtMs > this.#now && !placer.hasUntried(request.slot, failed, null)) {
        this.#wakeAt(request.retryAtMs);
        continue;
      }
      const earlier = slots.get(request.slot) ?? [];
      const last = lastStarted(earlier) ?? request.previous;
      // Compose's node has the image, and the ports that are bound to one machine.
      const first = last === null ? openTakeOver(this.#state, job.name)?.node : undefined;
      const before = first ?? (last === null || isUnobserved(last) ? null : last.node);
      const place =
        this.#holdReason(job, service, request) ??
        this.#delayReason(service, earlier) ??
        placer.next(request.slot, avoiding(failed, request.previous), before, earlier);
      const { pending } = request;
      if (pending === null) {
        this.#add(create(job, service, request, place));
      } else if ("code" in place) {
        if (!hasReasonChanged(pending.message, place)) continue;
        this.#later.push({ kind: "explain", task: pending.id, reason: place });
      } else {
        const { node, nodeName, ports, decision } = place;
        const reason: Reason = { code: "placed", nodeName, previous: null };
        this.#add({ kind: "assign", task: pending.id, node, ports, reason, decision });
      }
    }
    this.#move(placer, diff);
  }

  /** Plans the service's rollout and moves. `planned`: the number of steps before this service. */
  #replace(job: Job, service: ServiceSpec, diff: ServiceDiff, planned: number): void {
    const state = this.#state;
    if (isJobHeld(state, job.name)) return;
    this.#cache.lookAgainAt(0);
    const from = openRollout(job, service.name)?.from ?? null;
    if (from !== null && diff.returns.length > 0)
      this.#place(job, from.spec, { ...diff, placements: diff.returns, failing: [] });
    // The slots are about to change, so the next pass decides.
    if (this.#actions.length + this.#later.length > planned) return;
    const slots = [...wantedSlots(state, job, service)];
    planReplacements({
      job,
      service,
      slots: slots.map((slot) => state.tasksOfSlot(job.name, service.name, slot)),
      now: this.#now,
      mayUpdate:
        mayRollOut(state, job, service, this.#now) &&
        serviceAhead(state, job, service, this.#now) === null,
      isBehindPause:
        updatesAhead(job, service).some((each) => each.state === "paused") &&
        !mayRollOut(state, job, service, this.#now),
      wait: firstWait(state, job, service),
      room: new Room(state, job, diff.failedNodes, () => this.#usePlacer()),
      isSeen: this.#isSeenRunning,
      hasLostEngine: (task) =>
        isUnknown(task, task.node === null ? undefined : state.nodes.get(task.node)),
      isHeld: (task) => holdOn(state, task) !== null,
      isOnLeavingNode: ({ node }) => isLeaving(node === null ? undefined : state.nodes.get(node)),
      databases: () => databasesOf(state, job, service),
      tallies: this.#tallies,
      answers: this.#answers,
      judged: judgedParts(state, job, service),
      backend: backendUpdate(state, job, service),
      addLast: (action) => (this.#last ??= action),
      add: (action) => this.#add(action),
      wakeAt: (atMs) => this.#wakeAt(atMs),
    });
  }

  /** Moves tasks that keep failing, if an untried node can take them. */
  #move(placer: ServicePlacer, { failing, failedNodes: failed }: ServiceDiff): void {
    for (const task of failing) {
      if (!placer.hasUntried(task.slot, failed, task.node)) continue;
      const node = task.node === null ? undefined : this.#state.nodes.get(task.node);
      const reason: Reason = { code: "failing", nodeName: node?.name ?? "" };
      this.#add({ kind: "stop", task: task.id, reason });
    }
  }

  /**
   * Returns a reason if the mass-failure hold keeps this slot pending even if a node fits.
   * Otherwise returns null.
   */
  #holdReason(
    job: Job,
    service: ServiceSpec,
    { pending, previous }: PlacementRequest,
  ): Reason | null {
    const hold = this.#hold;
    if (hold === null) return null;
    const before = pending === null ? previous : this.#state.tasks.get(pending.previous ?? NO_TASK);
    const version = serviceVersion(job, service.name);
    if (!holdsReplacement(hold, before ?? undefined, version)) return null;
    const { untilMs, down, nodes } = hold;
    this.#wakeAt(untilMs);
    return { code: "mass-failure-hold", untilMs, down: down.size, nodes };
  }

  /**
   * Returns a reason if this slot must wait until one of its earlier tasks has surely ended, or
   * for its lost node. Otherwise returns null.
   */
  #delayReason(service: ServiceSpec, tasks: readonly Task[]): Reason | null {
    const delay = replacementDelay(this.#state, service, tasks, this.#lostSince, this.#now);
    if (delay !== null && delay.untilMs !== null) this.#wakeAt(delay.untilMs);
    const wait = waitForLostNode(this.#state, tasks, this.#now);
    if (wait !== null) this.#wakeAt(wait.untilMs);
    return delay ?? wait?.reason ?? null;
  }

  /**
   * Whether a task that is recorded as ended has really ended. A lost task may still run, so its
   * record is kept until its node is back. A job that is being removed does not wait for this,
   * because the node may be gone for good. If the node returns, it ends the task.
   */
  #hasEnded(job: Job, task: Task): boolean {
    const untilMs = delaysReplacementUntil(task, this.#lostSince, this.#now);
    if (untilMs !== null) {
      this.#wakeAt(untilMs);
      return false;
    }
    if (job.removing || task.state !== "lost" || task.node === null) return true;
    const node = this.#state.nodes.get(task.node);
    return node?.liveness !== "down" && !mayLackWatchdog(task, node);
  }
}

function create(
  job: Job,
  service: ServiceSpec,
  request: PlacementRequest,
  place: Placement | Reason,
): PlanAction {
  const { slot, rejections } = request;
  const previous = request.previous?.id ?? null;
  const placement = "code" in place ? null : place;
  return {
    kind: "create",
    job: job.name,
    service: service.name,
    slot,
    version: job.version,
    previous,
    rejections,
    node: placement?.node ?? null,
    ports: placement?.ports ?? [],
    ...(placement && { decision: placement.decision }),
    reason: "code" in place ? place : { code: "placed", nodeName: place.nodeName, previous },
  };
}

/**
 * Whether the reason of a pending task has changed so much that it should be stored again, which
 * costs a log entry. Some figures change with every placement or failure on any node. These don't
 * count, because otherwise each such change would update every pending task.
 */
function hasReasonChanged(before: TaskMessage, after: Reason): boolean {
  if (typeof before === "string") return true;
  if (before.code === "mass-failure-hold" && after.code === "mass-failure-hold") {
    return before.untilMs !== after.untilMs;
  }
  if (before.code === "no-node-fits" && after.code === "no-node-fits") {
    return (
      before.nodes !== after.nodes ||
      before.excluded.length !== after.excluded.length ||
      before.excluded.some((exclusion, i) => !isSameExclusion(exclusion, after.excluded[i]))
    );
  }
  return !same(before, after);
}

function isSameExclusion(a: Exclusion, b: Exclusion | undefined): boolean {
  if (a.filter !== "resource" || b?.filter !== "resource") return same(a, b);
  return a.nodes === b.nodes && a.resource === b.resource && a.needed === b.needed;
}
