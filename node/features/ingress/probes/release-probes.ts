import { z } from "zod";
import { backoffMs } from "../../../../lib/backoff.ts";
import { awaitedProbes } from "../../../../scheduler/rollout/awaited-probes.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import {
  type Answers,
  isFailure,
  NO_ANSWER,
  type Reading,
  tallyId,
} from "../../../../state/ingress/answers.ts";
import { PROTOCOLS, type Route } from "../../../../state/ingress/routes.ts";
import type { Tallies } from "../../../../state/jobs/canary.ts";
import { taskIdSchema } from "../../../../state/schemas/ids.ts";
import { routeSchema } from "../../../../state/schemas/ingress/ingress.ts";
import { isUp, type Task } from "../../../../state/tasks/task.ts";

const RETRY_MS = { first: 250, last: 2_000 } as const;

/** A task whose node cannot probe it for this long is not judged. */
const UNTOLD_MS = 15_000;
const UNASKED = {
  status: NO_ANSWER,
  phase: "",
  failsSinceMs: 0,
  brokenSinceMs: 0,
  count: 0,
  dueMs: 0,
};

/** Asks a node what one of its tasks answers now. The status is null if it cannot tell. */
export const ROUTE_STATUS = {
  schema: z.object({ kind: z.literal("route-status"), task: taskIdSchema, route: routeSchema }),
  answer: z.object({
    status: z.int().min(0).max(999).nullable(),
    expects: z.enum(PROTOCOLS).optional(),
  }),
} as const;

interface Parts {
  /** Must not throw. */
  readonly ask: (task: Task, route: Route) => Promise<Reading>;
  readonly nowMs: () => number;
  /** Called when a task has answered differently. */
  readonly onNews: () => void;
}

interface Entry {
  readonly createdMs: number;
  status: number | null;
  expects?: Reading["expects"];
  /** Whether the task was up and listened, as far as the state tells. */
  phase: string;
  /** When it last worked or was excused, and when it last gave something else than a 500. */
  failsSinceMs: number;
  brokenSinceMs: number;
  count: number;
  /** Infinity while a probe is under way. */
  dueMs: number;
}

/** On the manager, probes the tasks whose answers an update or a command awaits. */
export class ReleaseProbes {
  readonly #parts: Parts;
  #entries: Map<string, Entry> = new Map();
  #tallies: Tallies = new Map();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Starts the probes that are due, and returns the results so far. */
  refresh(state: ClusterState, tallies: Tallies = this.#tallies): Answers["probes"] {
    const [before, nowMs] = [this.#entries, this.#parts.nowMs()];
    const failsProbe = (id: string): boolean => {
      const { status = null, count } = before.get(id) ?? {};
      return status !== null && count !== 0 && isFailure(status);
    };
    const earlier = this.#tallies;
    const failsVisitors = (release: string): boolean => {
      const id = tallyId(release, "5xx", "before");
      return (tallies.get(id)?.canary.errors ?? 0) > (earlier.get(id)?.canary.errors ?? 0);
    };
    [this.#entries, this.#tallies] = [new Map(), tallies];
    for (const awaited of awaitedProbes(state, { failsProbe, failsVisitors })) {
      const { id, task, route, isRepeated, isExcused } = awaited;
      const entry = before.get(id) ?? { ...UNASKED, createdMs: nowMs };
      this.#entries.set(id, entry);
      const phase = `${isUp(task)} ${task.listens?.includes(route.port)}`;
      if (phase !== entry.phase || isExcused)
        Object.assign(entry, { phase, failsSinceMs: nowMs, brokenSinceMs: nowMs });
      const isOpen = isRepeated || isFailure(entry.status ?? NO_ANSWER);
      if (isOpen && nowMs >= entry.dueMs) void this.#probe(entry, task, route);
    }
    return new Map(
      Array.from(this.#entries, ([id, { status, expects, failsSinceMs, brokenSinceMs, count }]) => [
        id,
        {
          status,
          expects,
          forMs: nowMs - failsSinceMs,
          brokenMs: nowMs - brokenSinceMs,
          isPending: count === 0,
        },
      ]),
    );
  }

  async #probe(entry: Entry, task: Task, route: Route): Promise<void> {
    entry.dueMs = Infinity;
    const { status, expects } = await this.#parts.ask(task, route);
    const nowMs = this.#parts.nowMs();
    // A port that is closed leaves no line in the program's log.
    entry.dueMs = nowMs + (status ? backoffMs(RETRY_MS.first, entry.count, RETRY_MS.last) : 0);
    if (status === null && (entry.count > 0 || nowMs < entry.createdMs + UNTOLD_MS)) return;
    const isNews = status !== entry.status || entry.count === 0;
    if (entry.status === null || !isFailure(entry.status)) entry.failsSinceMs = nowMs;
    if (entry.status !== 500) entry.brokenSinceMs = nowMs;
    Object.assign(entry, { status, expects, count: entry.count + 1 });
    if (isNews) this.#parts.onNews();
  }
}
