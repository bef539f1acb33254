import { type Failure, settleMsOf } from "../../../conditions/deployment.ts";
import { awaitsCompose } from "../../../state/data/take-overs.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import { isUp } from "../../../state/tasks/task.ts";
import type { QueryContext } from "../views/answer.ts";
import type { ConditionCache } from "../views/condition-cache.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";
import type { SessionTable } from "./worker-sessions.ts";

/** A tick judges jobs with about this many tasks or services. The ticks after a larger one rest. */
const TASKS_PER_TICK = 200;
/** Nodes are judged this often only to date their conditions. A query always judges them. */
const MACHINES_MS = { least: 5_000, perNode: 10 } as const;

interface Parts {
  readonly conditions: ConditionCache;
  readonly proposals: Proposals;
  readonly sessions: SessionTable;
  readonly queryContext: QueryContext;
}

/** A judgement has lasted since `sinceMs`. It is forgotten unless it is repeated by `untilMs`. */
interface Streak {
  readonly sinceMs: Millis;
  readonly untilMs: Millis;
}

/** Keeps the conditions up to date, and records the outcome of each deployment. */
export class Verdicts implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #parts: Parts;
  /** By the log index of the deployment, and the kind of its judgement. */
  readonly #streaks: Map<string, Streak> = new Map();
  readonly #proposed: Set<string> = new Set();
  /** Repeats the first proposal that was refused in the last tick. */
  #retry: ((now: Millis) => void) | null = null;
  #budget = 0;
  #machinesAtMs: Millis = 0;

  constructor(context: ManagerContext, parts: Parts) {
    this.#context = context;
    this.#parts = parts;
  }

  /** A commit makes room in a full log. By the next tick, plans and reports have taken it. */
  applied(_entry: unknown, now: Millis): void {
    const retry = this.#retry;
    this.#retry = null;
    retry?.(now);
  }

  tick(now: Millis): void {
    this.#retry = null;
    const [{ conditions, queryContext }, { state }] = [this.#parts, this.#context.replica];
    const timeMs = this.#context.clock.at(now);
    const outdated = conditions.outdated(timeMs);
    this.#budget = Math.min(0, this.#budget) + TASKS_PER_TICK;
    for (const job of outdated) {
      if (this.#budget <= 0) break;
      conditions.ofJob(job, timeMs);
      const services = state.jobs.get(job)?.spec.services.length ?? 0;
      this.#budget -= 1 + Math.max(state.tasksOfJob(job).length, services);
    }
    if (now >= this.#machinesAtMs) {
      conditions.ofMachines(queryContext);
      this.#machinesAtMs = now + MACHINES_MS.least + MACHINES_MS.perNode * state.nodes.size;
    }
    for (const [name, judgement] of conditions.judgements) {
      if (judgement === "in-progress" || awaitsCompose(state, name)) continue;
      const [job, index] = [state.jobs.get(name), state.deploymentOf(name)?.index ?? 0];
      const failure = judgement === "succeeded" ? null : judgement;
      const settleMs = settleMsOf(failure);
      const key = `${index} ${failure?.code ?? "succeeded"} ${settleMs}`;
      const sinceMs = this.#streaks.get(key)?.sinceMs ?? now;
      // A proxy that keeps crashing is starting in between, which must not begin its wait anew.
      this.#streaks.set(key, { sinceMs, untilMs: failure === null ? now : now + settleMs });
      if (job === undefined || outdated.has(name) || now < sinceMs + settleMs) continue;
      if (failure === null && conditions.unchecked.has(name)) continue;
      if ((failure !== null && failure.code !== "not-served") || this.#isConfirmed(job, index))
        this.#end(job, index, failure, now);
    }
    for (const [key, { untilMs }] of this.#streaks) if (untilMs < now) this.#streaks.delete(key);
  }

  /** Whether the nodes of the job's tasks vouch for them, and the ingress has seen them. */
  #isConfirmed(job: Job, index: number): boolean {
    const [{ conditions, sessions }, { state }] = [this.#parts, this.#context.replica];
    const hasIngress = state.configs.has(INGRESS_SETTINGS);
    return state.tasksOfJob(job.name).every((task) => {
      const { id, node, spec, modifiedIndex } = task;
      if (node === null || !isUp(task) || spec.schedule !== undefined) return true;
      const isSurveyed = conditions.ingressIndex >= Math.max(index, modifiedIndex);
      const isHeard = sessions.evidence(node).session?.brokenAtMs === null;
      const isRouted =
        hasIngress && job.spec.services.some(({ name, routes }) => routes && name === spec.name);
      return isHeard && sessions.isRunning(node, id) && (isSurveyed || !isRouted);
    });
  }

  #end(record: Job, index: number, failure: Failure | null, now: Millis): void {
    const { name: job, modifiedIndex: jobIndex } = record;
    if (this.#proposed.has(job)) return;
    const command = { kind: "deployment-end", job, index, jobIndex, failure } as const;
    const { kind } = this.#parts.proposals.propose(command, now, () => this.#proposed.delete(job));
    if (kind === "proposed") this.#proposed.add(job);
    else this.#retry ??= (laterMs) => this.#end(record, index, failure, laterMs);
  }
}
