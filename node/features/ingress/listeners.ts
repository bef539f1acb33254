import type { ClusterState } from "../../../state/cluster.ts";
import type { Job } from "../../../state/jobs/job.ts";
import type { EndpointRow } from "../../../state/overlay/rows.ts";
import { targetsOf } from "../../../state/overlay/targets.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { endpointRow } from "../../core/overlay/state-rows.ts";
import { MAX_PROBED, type TaskPorts } from "../streams/task-ports.ts";

const ASK_MS = 1_000;

/** The tasks that get a service's requests, as far as the manager knows. */
export function routedTasks(
  state: ClusterState,
  job: Job,
  service: ServiceSpec,
): readonly EndpointRow[] {
  const tasks = [...(state.slotsOfJob(job.name).get(service.name)?.values() ?? [])].flat();
  const rows = tasks.flatMap((task) => endpointRow(task, state) ?? []);
  const down = rows.filter(({ node }) => state.nodes.get(node)?.liveness === "down");
  return targetsOf(rows, new Set(down.map(({ node }) => node)));
}

/** Finds routes with a wrong port. A task that has all its ports open is not asked again. */
export class Listeners {
  readonly #portsOf: TaskPorts;
  /** The last answer of one task of each service, by the service's address. */
  #known: Map<string, { readonly task: string; readonly ports: readonly number[] }> = new Map();

  constructor(portsOf: TaskPorts) {
    this.#portsOf = portsOf;
  }

  /** The ports on which a service listens. Null if that is not known. */
  of({ overlay }: ServiceSpec): readonly number[] | null {
    return this.#known.get(overlay?.address ?? "")?.ports ?? null;
  }

  async refresh(state: ClusterState): Promise<void> {
    const [before, asked] = [this.#known, new Map<string, EndpointRow>()];
    const known: typeof before = new Map();
    for (const job of state.jobs.values()) {
      // The ports of a task are without those of its sidecars.
      const shared = new Set(job.spec.services.map(({ options }) => options.networkMode));
      for (const service of job.spec.services) {
        const { routes, name, overlay } = service;
        if (routes === undefined || !overlay?.address || shared.has(`service:${name}`)) continue;
        const row = routedTasks(state, job, service).find((each) => !each.routePorts?.length);
        const last = before.get(overlay.address);
        const isOpen = routes.every(({ port }) => last?.ports.includes(port));
        const isSame = last !== undefined && last.task === row?.task;
        // It stays if the new answer is late.
        if (isSame) known.set(overlay.address, last);
        if (row !== undefined && !(isSame && isOpen) && asked.size < MAX_PROBED)
          asked.set(overlay.address, row);
      }
    }
    const tasks = [...asked].map(([service, { task, node }]) => {
      return { id: task, service, node, nodeName: null, image: "", ports: [] };
    });
    for (const { service, task, ports } of await this.#portsOf(tasks, ASK_MS))
      if (ports !== null) known.set(service, { task, ports });
    this.#known = known;
  }
}
