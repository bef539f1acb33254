import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { PlanAction } from "../../state/command.ts";
import { constraintsOf, holds, isOfRole } from "../../state/services/constraint.ts";
import { isUnknown } from "../../state/tasks/engine.ts";
import { same } from "../../state/equal.ts";
import type { Job } from "../../state/jobs/job.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { Reason } from "../../state/tasks/reason.ts";
import { primariesOf } from "../../state/schemas/services/sidecar.ts";
import { isStep, runsToItsEnd } from "../../state/jobs/steps.ts";
import { isUp, type Task } from "../../state/tasks/task.ts";
import type { BusyNodes } from "../busy-nodes.ts";
import { NodePool } from "../placement/node-pool.ts";
import { isPlaced, Obstacles } from "./obstacles.ts";
import { holdOn } from "../../state/data/disruption.ts";
import {
  AUTO_PAUSE_MS,
  automaticMove,
  mayBeCrowded,
  type Move,
  spreadingMove,
  spreadTimes,
} from "./rebalance.ts";
import { isSickMove } from "../../state/tasks/maintenance.ts";
import { needsReplacement } from "./sick.ts";
import type { Answers } from "../../state/ingress/answers.ts";
import { waitsForBoot } from "./shutdown.ts";
import { mayFlee } from "./degraded.ts";
import { switchesFrom } from "./switches.ts";

type Cause = Extract<Reason, { readonly code: "moves" }>["cause"];

/** What `Moves` needs from its pass. */
interface MovePass {
  readonly state: ClusterState;
  readonly now: Millis;
  readonly busyNodes: BusyNodes;
  /** Null until this manager has asked the proxies. */
  readonly answers: Answers | null;
  /** The nodes with what this pass has planned. */
  readonly pool: () => NodePool;
  readonly wakeAt: (atMs: Millis) => void;
}

/**
 * Decides during one pass which tasks should leave their nodes. It only marks them. The update
 * rules of their services then say when and how they are replaced.
 */
export class Moves {
  readonly #pass: MovePass;
  readonly #obstacles: Obstacles;
  #hasRebalanced = false;
  #spreadTimes: readonly Millis[] | null = null;

  constructor(pass: MovePass) {
    this.#pass = pass;
    let pool: NodePool | null = null;
    // Obstacles ignore what this pass has planned. Most passes never need them.
    const unplanned = (): NodePool => (pool ??= new NodePool(pass.state, pass.busyNodes));
    this.#obstacles = new Obstacles(pass.state, unplanned);
  }

  /** Returns the steps that set and clear the marks of a job's tasks, or empty a node by force. */
  of(job: Job): readonly PlanAction[] {
    const { state } = this.#pass;
    const actions: PlanAction[] = [];
    for (const slots of state.slotsOfJob(job.name).values()) {
      for (const tasks of slots.values()) {
        for (const task of tasks) this.#check(job, task, actions);
      }
    }
    return actions.length === 0 ? this.#rebalance(job) : actions;
  }

  #check(job: Job, task: Task, actions: PlanAction[]): void {
    const node = task.node === null ? undefined : this.#pass.state.nodes.get(task.node);
    if (node === undefined || !isPlaced(task)) return;
    // A global service has a slot only on the nodes where it should run.
    const mayMove = task.spec.type !== "system";
    if (task.isCheck === true && node.emptyByMs === undefined) return;
    const nodeName = node.name;
    const mustStop = mayMove && this.#mustStop(job, task, node);
    // A task that is stopped gets the mark too, so that it is replaced despite its restart policy.
    const ofNode = mayMove && !mustStop ? this.#causeOf(job, task, node) : null;
    const cause = mustStop ? emptyingCause(node) : (ofNode ?? this.#sickness(job, task));
    const reason = cause === null ? null : ({ code: "moves", cause, nodeName } as const);
    const isChange = reason === null ? task.moving?.code === "moves" : !same(task.moving, reason);
    if (isChange) actions.push({ kind: "move", task: task.id, reason });
    if (mustStop)
      actions.push({ kind: "stop", task: task.id, reason: { code: "node-emptied", nodeName } });
  }

  #sickness(job: Job, task: Task): Cause | null {
    const { state, answers, now } = this.#pass;
    if (answers === null) return isSickMove(task) ? "sick" : null;
    const sick = answers.sick.get(task.id);
    if (sick === undefined) return null;
    return needsReplacement(state, job, task, sick, now) ? "sick" : null;
  }

  #causeOf(job: Job, task: Task, node: NodeRecord): Cause | null {
    if (runsToItsEnd(job, task)) return null;
    const { spec, moving } = task;
    // A change of `node.role` restarts no task, so the task's own spec may lack it.
    const service = job.spec.services.find(({ name }) => name === task.service) ?? spec;
    const matches =
      constraintsOf(spec).every((each) => isOfRole(each) || holds(each, node)) &&
      constraintsOf(service).every((each) => !isOfRole(each) || holds(each, node));
    const cause = emptyingCause(node) ?? (matches ? shutdownCause(job, task, node) : "mismatch");
    if (cause === null) {
      if (node.degradation?.phase === "evacuated" && this.#flees(job, task)) return "degraded";
      const isRebalanced = moving?.code === "moves" && moving.cause === "rebalance";
      return isRebalanced && !this.#isInVain(job, task) ? "rebalance" : null;
    }
    // A sidecar follows its primary.
    if (primariesOf(spec.options).length > 0) return null;
    // The mark ends the protection of a step, so a step gets it only if it can go now.
    if (isStep(job.spec, task.service)) return this.#obstacles.of(job, task) ? null : cause;
    return this.#obstacles.bondOf(job, task) === null ? cause : null;
  }

  #flees(job: Job, task: Task): boolean {
    const { state, pool, now, wakeAt } = this.#pass;
    // Another node may get room, and a pause may end.
    wakeAt(now - (now % AUTO_PAUSE_MS) + AUTO_PAUSE_MS);
    return mayFlee(state, pool, job, task, now) && !this.#isInVain(job, task);
  }

  /** Whether the task has no other node, or its replacement has failed since it was marked. */
  #isInVain(job: Job, task: Task): boolean {
    return (task.moveFailure?.retry ?? "now") !== "now" || this.#obstacles.of(job, task) !== null;
  }

  #mustStop(job: Job, task: Task, node: NodeRecord): boolean {
    if (node.emptyByMs === undefined) return false;
    if (node.emptyByMs <= this.#pass.now) return true;
    const isHeld = holdOn(this.#pass.state, task) !== null;
    if (isUnknown(task, node) && !isHeld) return true;
    this.#pass.wakeAt(node.emptyByMs);
    if (isHeld) return false;
    // The switch stops the task when the mirror is ready for it.
    if (switchesFrom(this.#pass.state, node).some(({ tasks }) => tasks.includes(task)))
      return false;
    if (runsToItsEnd(job, task)) return task.released === null;
    return !isUp(task) || this.#obstacles.of(job, task) !== null;
  }

  /** Returns a move that spreads the job's replicas, for some time after each reboot. */
  #respread(job: Job): Move | null {
    const { state, now, pool, wakeAt } = this.#pass;
    this.#spreadTimes ??= spreadTimes(state, now);
    if (this.#spreadTimes.length === 0 || !mayBeCrowded(state, job)) return null;
    for (const atMs of this.#spreadTimes) wakeAt(atMs > now ? atMs : now + AUTO_PAUSE_MS);
    const isDue = this.#spreadTimes.some((atMs) => atMs <= now);
    return isDue ? spreadingMove(state, pool(), job, now) : null;
  }

  #rebalance(job: Job): readonly PlanAction[] {
    const spreading = this.#respread(job);
    if (spreading !== null) return [marking(spreading)];
    if (!job.spec.services.some(({ rebalance }) => rebalance === "auto")) return [];
    const { state, now, pool, wakeAt } = this.#pass;
    // The tasks of all other jobs change the balance too, so look again regularly.
    wakeAt(now + AUTO_PAUSE_MS);
    const move = this.#hasRebalanced ? null : automaticMove(state, pool, job, now);
    if (move === null) return [];
    this.#hasRebalanced = true;
    return [marking(move)];
  }
}

function marking({ task, from }: Move): PlanAction {
  const reason = { code: "moves", cause: "rebalance", nodeName: from.name } as const;
  return { kind: "move", task: task.id, reason };
}

function shutdownCause(job: Job, task: Task, node: NodeRecord): Cause | null {
  return node.shutdown === undefined || waitsForBoot(job, task) ? null : "shutdown";
}

function emptyingCause({ leaving, availability }: NodeRecord): Cause | null {
  if (leaving) return "leave";
  return availability === "draining" ? "drain" : null;
}
