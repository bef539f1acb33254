import { worstReports } from "../../../conditions/sick-tasks.ts";
import type { Millis } from "../../../lib/millis.ts";
import { busyNodes, type MeasuredUse } from "../../../scheduler/busy-nodes.ts";
import { PassCache } from "../../../scheduler/pass-cache.ts";
import { schedule } from "../../../scheduler/schedule.ts";
import type { IsSeenRunning } from "../../../scheduler/start-order.ts";
import { type NodeId, taskId } from "../../../state/ids.ts";
import type { Answers } from "../../../state/ingress/answers.ts";
import type { Tallies } from "../../../state/jobs/canary.ts";
import type { IngressReport } from "../effect.ts";
import type { AppliedEntry } from "../replica.ts";
import { PASS_MS, PASS_MS_PER_SERVICE, PLAN_ACTIONS } from "../timing.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";

/** What the manager knows from the nodes themselves. */
interface Known {
  readonly useOf: (node: NodeId) => MeasuredUse | null;
  readonly isSeenRunning: IsSeenRunning;
}

/** Runs the scheduler when the state has changed and proposes its plans, one at a time. */
export class Scheduling implements ManagerPart {
  readonly #context: Pick<ManagerContext, "replica" | "settings" | "clock" | "lostSince">;
  readonly #proposals: Proposals;
  readonly #known: Known;
  readonly #cache = new PassCache();
  #planInFlight = false;
  #stateChanged = true;
  /** How long after the last pass the changes of single services need the next one. */
  #seriesMs = Infinity;
  #lastPassMs: Millis = 0;
  /**
   * When the next pass is due even without a state change, by the cluster clock; null if no pass is
   * scheduled.
   */
  #wakeAtMs: Millis | null = null;
  #lastJob: string | null = null;
  #tallies: Tallies | undefined;
  #answers: Answers | undefined;

  constructor(
    context: Pick<ManagerContext, "replica" | "settings" | "clock" | "lostSince">,
    proposals: Proposals,
    known: Known,
  ) {
    this.#context = context;
    this.#proposals = proposals;
    this.#known = known;
  }

  applied({ outcome, events }: AppliedEntry): void {
    if (outcome?.kind !== "done" || !outcome.changed) return;
    const written = events.find(({ type, service, by }) => type === "job" && service && by);
    const services = this.#context.replica.state.jobs.get(written?.job ?? "")?.spec.services;
    if (services === undefined) this.#stateChanged = true;
    else this.#seriesMs = Math.min(this.#seriesMs, services.length * PASS_MS_PER_SERVICE);
  }

  /** Takes what the proxies have counted, and what the probes have found. */
  surveyed({ tallies = new Map(), probes = new Map(), routes }: IngressReport): void {
    const reports = worstReports(routes.flatMap(({ sickTasks = [] }) => sickTasks));
    const sick = new Map(reports.map((each) => [taskId(each.task), each]));
    const hadSick = this.#answers?.sick.size !== 0;
    if (hadSick || tallies.size + probes.size + sick.size > 0) this.#stateChanged = true;
    [this.#tallies, this.#answers] = [tallies, { probes, sick }];
  }

  /** Runs a pass if one is due, at most every PASS_MS. */
  plan(now: Millis): void {
    const { replica, settings, clock, lostSince } = this.#context;
    const timeMs = clock.at(now);
    const isDue =
      this.#stateChanged ||
      now - this.#lastPassMs >= this.#seriesMs ||
      (this.#wakeAtMs !== null && timeMs >= this.#wakeAtMs);
    if (!isDue || this.#planInFlight || now - this.#lastPassMs < PASS_MS) return;
    this.#lastPassMs = now;
    this.#seriesMs = Infinity;
    const { massFailurePercent } = settings;
    const busy = busyNodes(replica.state.nodes.values(), this.#known.useOf);
    const passOptions = {
      massFailurePercent,
      calendar: settings.calendar,
      lostSince,
      busyNodes: busy,
      isSeenRunning: this.#known.isSeenRunning,
      tallies: this.#tallies,
      answers: this.#answers,
      lastJob: this.#lastJob,
    };
    const pass = schedule(replica.state, timeMs, PLAN_ACTIONS, passOptions, this.#cache);
    const { actions, hasMore, wakeAtMs } = pass;
    this.#lastJob = pass.lastJob;
    this.#stateChanged = hasMore;
    this.#wakeAtMs = wakeAtMs;
    if (actions.length === 0) return;
    const outcome = this.#proposals.propose({ kind: "plan", actions }, now, () => {
      this.#planInFlight = false;
      this.#stateChanged = true;
    });
    this.#planInFlight = outcome.kind === "proposed";
    if (!this.#planInFlight) this.#stateChanged = true;
  }
}
