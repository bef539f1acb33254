import { z } from "zod";
import { judgeProbes, type Suspect } from "../../../conditions/failed-probes.ts";
import { type ErrorWatch, judgeErrors, type Traffic } from "../../../conditions/server-errors.ts";
import type { DomainView } from "../../../contract/ingress.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { same } from "../../../state/equal.ts";
import type { Reading } from "../../../state/ingress/answers.ts";
import { type Route, routeName } from "../../../state/ingress/routes.ts";
import type { Task } from "../../../state/tasks/task.ts";
import { probesOf } from "./probes/route-probes.ts";
import type { IngressRecords } from "./records.ts";

const PROBE_PAUSE_MS = 5_000;
/** So many problems of each kind fit into the record. */
const MAX_STORED = 200;

const countsSchema = z.object({ errors: z.int(), requests: z.int(), unanswered: z.int() });
const probeSchema = z.object({ status: z.int(), task: z.string().optional() });
/** It is written when a problem begins or ends, so that the next manager knows the open ones. */
const PROBLEMS = {
  name: "problems",
  schema: z.object({
    errors: z.array(z.tuple([z.string(), countsSchema])),
    probes: z.array(z.tuple([z.string(), probeSchema])),
  }),
} as const;
const ID = "routes";

interface Parts {
  readonly records: Pick<IngressRecords, "get" | "put">;
  /** Must not throw. */
  readonly ask: (task: Task, route: Route) => Promise<Reading>;
  readonly nowMs: () => number;
  /** Called when a task has answered differently. */
  readonly onNews: () => void;
}

interface Known {
  readonly watch: ErrorWatch;
  readonly suspects: ReadonlyMap<string, Suspect>;
}

/** On the manager, remembers which routes fail, and probes them until they work. */
export class RouteProblems {
  readonly #parts: Parts;
  #known: Known | null = null;
  readonly #probes: Map<string, { status: number | null; dueMs: number; task?: string }> =
    new Map();
  #isWriting = false;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Call this in each new term, because another manager may have learned more. */
  reset(): void {
    this.#known = null;
    this.#probes.clear();
  }

  /** Returns the routes with their problems. Throws OrchError `key-missing`. */
  judge(state: ClusterState, views: readonly DomainView[], from: Traffic): readonly DomainView[] {
    const [before, nowMs] = [this.#known ?? this.#load(), this.#parts.nowMs()];
    const found = new Map<string, number>();
    for (const [name, { status }] of this.#probes) if (status !== null) found.set(name, status);
    const { watch, routes: counted } = judgeErrors(before.watch, views, from, nowMs);
    const { suspects, routes } = judgeProbes(before.suspects, counted, found, nowMs);
    this.#known = { watch, suspects };
    const isProbed = (name: string): boolean =>
      suspects.has(name) && !suspects.get(name)?.isWatched;
    for (const name of this.#probes.keys()) if (!isProbed(name)) this.#probes.delete(name);
    for (const view of routes) if (isProbed(routeName(view))) void this.#probe(state, view);
    if (state.featureLevel >= 5) this.#store(this.#known);
    return routes;
  }

  async #probe(state: ClusterState, view: DomainView): Promise<void> {
    const [name, job] = [routeName(view), state.jobs.get(view.job)];
    const entry = this.#probes.get(name) ?? { status: null, dueMs: 0 };
    const service = job?.spec.services.find((each) => each.name === view.service);
    const route = service?.routes?.find((each) => routeName(each) === name);
    if (!job || !service || !route || entry.dueMs === Infinity) return;
    const tasks = probesOf(state, job, service, route).flatMap(
      (it) => state.tasks.get(it.task) ?? [],
    );
    const task = tasks.find(({ id }) => id === this.#known?.suspects.get(name)?.task) ?? tasks[0];
    // A release that has mended the route must not end with its problem still shown.
    if (task === undefined || (task.id === entry.task && this.#parts.nowMs() < entry.dueMs)) return;
    this.#probes.set(name, Object.assign(entry, { dueMs: Infinity, task: task.id }));
    const { status } = await this.#parts.ask(task, route);
    if (status !== entry.status) this.#parts.onNews();
    Object.assign(entry, { status, dueMs: this.#parts.nowMs() + PROBE_PAUSE_MS });
  }

  #load(): Known {
    const { errors = [], probes = [] } = this.#parts.records.get(PROBLEMS, ID)?.value ?? {};
    const nowMs = this.#parts.nowMs();
    const failing = new Map(errors.map(([name, it]) => [name, { ...it, lastErrorMs: nowMs }]));
    return {
      watch: { failing, unservedAtMs: new Map() },
      suspects: new Map(probes.map(([name, it]) => [name, { ...it, sinceMs: 0, isProblem: true }])),
    };
  }

  /** The next survey repeats a write that has failed. */
  #store({ watch, suspects }: Known): void {
    const stored = this.#parts.records.get(PROBLEMS, ID);
    const value = PROBLEMS.schema.parse({
      errors: [...watch.failing].slice(0, MAX_STORED),
      probes: [...suspects].filter(([, { isProblem }]) => isProblem).slice(0, MAX_STORED),
    });
    const namesIn = ({ errors, probes }: typeof value = { errors: [], probes: [] }): unknown =>
      [errors, probes].map((entries) => entries.map(([name]) => name));
    if (this.#isWriting || same(namesIn(value), namesIn(stored?.value))) return;
    this.#isWriting = true;
    void this.#parts.records
      .put(PROBLEMS, ID, value, stored)
      .catch(() => null)
      .then(() => (this.#isWriting = false));
  }
}
