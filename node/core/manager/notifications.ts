import { nextNotification } from "../../../conditions/notifications.ts";
import { plannedTest } from "../../../conditions/planned.ts";
import { Sightings } from "../../../conditions/sightings.ts";
import type { Millis } from "../../../lib/millis.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { QueryContext } from "../views/answer.ts";
import type { ConditionCache } from "../views/condition-cache.ts";
import type { ManagerContext, ManagerPart } from "./part.ts";
import type { Proposals } from "./proposals.ts";

/** Each look goes through all nodes. */
const LOOK_MS = { least: 1_000, perNode: 10 } as const;

interface Parts {
  readonly proposals: Proposals;
  readonly conditions: ConditionCache;
  readonly queryContext: QueryContext;
}

/** Puts notifications into the log. node/features/notify/ sends them from there. */
export class Notifications implements ManagerPart {
  readonly #context: ManagerContext;
  readonly #parts: Parts;
  #sightings: Sightings | null = null;
  #lookAtMs: Millis = 0;
  #inFlight = 0;

  constructor(context: ManagerContext, parts: Parts) {
    this.#context = context;
    this.#parts = parts;
  }

  tick(now: Millis): void {
    const { replica, clock, detector } = this.#context;
    const { state } = replica;
    if (state.receivers.size === 0) this.#sightings = null;
    if (state.receivers.size === 0 || now < this.#lookAtMs || this.#inFlight > 0) return;
    this.#lookAtMs = now + LOOK_MS.least + LOOK_MS.perNode * state.nodes.size;
    const timeMs = clock.at(now);
    const conditions = this.#parts.conditions.known(this.#parts.queryContext);
    const isPlanned = plannedTest({
      state,
      conditions,
      isRestarting: (node) => detector.isRestarting(node, now),
      timeMs,
    });
    const sightings = (this.#sightings ??= new Sightings(timeMs));
    const problems = sightings.look(conditions, isPlanned, timeMs, state.dateOffsetMs);
    const facts = { problems, sightings, lastRun: (name: string) => lastRun(state, name), timeMs };
    for (const row of Array.from(state.receivers.values())) {
      const command = nextNotification(row, facts);
      if (command === null) continue;
      const { kind } = this.#parts.proposals.propose(command, now, () => (this.#inFlight -= 1));
      if (kind === "proposed") this.#inFlight += 1;
    }
  }
}

function lastRun(state: ClusterState, service: string): number | null {
  const dot = service.indexOf(".");
  const runs = state.timetable(service.slice(0, dot), service.slice(dot + 1))?.runs;
  return runs?.findLast((run) => run.state !== "running")?.number ?? null;
}
