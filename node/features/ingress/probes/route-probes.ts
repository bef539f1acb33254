import { mapParallel } from "../../../../io/parallel.ts";
import { within } from "../../../../io/waits.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { targetsOf } from "../../../../state/overlay/targets.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { endpointRow } from "../../../core/overlay/state-rows.ts";
import { isGood, type Probe, probeKey, type ProbeResult, UNANSWERED } from "./prober.ts";
import { probedRoute } from "./request.ts";

const REFRESH_MS = 1_000;
const TASKS_PER_ROUTE = 3;
const AT_ONCE = 32;

/** One for each task that gets a route's requests, as far as the manager knows. */
export function probesOf(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
  route: Probe["route"],
): readonly Probe[] {
  if (route.redirect !== undefined) return [];
  const tasks = [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])].flat();
  // A probe's patience begins when the task is healthy, even if it gets clients before that.
  const rows = tasks
    .flatMap((task) => endpointRow(task, state) ?? [])
    .filter(({ servesEarly }) => !servesEarly);
  const down = rows.filter(({ node }) => state.nodes.get(node)?.liveness === "down");
  return targetsOf(rows, new Set(down.map(({ node }) => node))).map((row) => {
    const { task, node } = row;
    const attempt = state.tasks.get(task)?.attempts ?? 0;
    return { kind: "route-probe", task, node, attempt, route: probedRoute(row, route) };
  });
}

/** On the manager, has the tasks of each route probed until one of them has answered. */
export class RouteProbes {
  readonly #ask: (probe: Probe) => Promise<ProbeResult>;
  readonly #results: Map<string, ProbeResult> = new Map();
  readonly #asked: Set<string> = new Set();

  /** `ask` must not throw. */
  constructor(ask: (probe: Probe) => Promise<ProbeResult>) {
    this.#ask = ask;
  }

  /** The best result among the tasks of a route. */
  resultOf(probes: readonly Probe[]): ProbeResult {
    const results = probes.map((probe) => this.#results.get(probeKey(probe)) ?? UNANSWERED);
    const hopeful = results.slice(0, TASKS_PER_ROUTE).find(({ isFailing }) => !isFailing);
    return (
      results.find(isGood) ??
      results.find(({ outcome }) => outcome === "answered") ??
      hopeful ??
      results[0] ??
      UNANSWERED
    );
  }

  /** Late results count when they arrive. */
  async refresh(state: ClusterState): Promise<void> {
    const routes = [...state.jobs.values()].flatMap((job) =>
      job.spec.services.flatMap(
        (service) => service.routes?.map((route) => probesOf(state, job, service, route)) ?? [],
      ),
    );
    const keys = new Set(routes.flat().map(probeKey));
    for (const key of this.#results.keys()) if (!keys.has(key)) this.#results.delete(key);
    const queue = routes
      .filter((probes) => {
        const result = this.resultOf(probes);
        return probes[0]?.route.isChecked === false
          ? result.outcome !== "answered"
          : !isGood(result);
      })
      .flatMap((probes) => probes.slice(0, TASKS_PER_ROUTE))
      .filter((probe) => !this.#asked.has(probeKey(probe)) && this.#asked.add(probeKey(probe)));
    const done = mapParallel(queue, AT_ONCE, async (probe) => {
      this.#results.set(probeKey(probe), await this.#ask(probe));
      this.#asked.delete(probeKey(probe));
    });
    await within(done, REFRESH_MS);
  }
}
