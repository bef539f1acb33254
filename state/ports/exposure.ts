import type { Job } from "../jobs/job.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import { isWorker } from "../nodes/role.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { isKept, listensOnHost, obeysFirewalls, outerNodePorts } from "./kept-ports.ts";
import { carries, ingressPorts } from "../overlay/membership.ts";
import { type HostPort, type PortBarrier, portName } from "../overlay/rows.ts";

/** The programs that listen on the outer addresses of each node that has answered, by its id. */
export type OuterListeners = Readonly<
  Record<string, readonly { readonly port: string; readonly program: string }[]>
>;

/** A port that a node answers, and whether strangers reach it. */
export interface Exposure extends HostPort {
  readonly node: NodeRecord;
  /** `<job>.<service>`, the purpose of one of orch's own ports, or `program: <name>`. */
  readonly owner: string;
  /** `passes`: it is open despite a barrier. `taken`: another program has the ingress's port. */
  readonly access: "open" | "passes" | "limited" | "closed" | "taken" | "unknown";
  readonly barrier: PortBarrier | null;
}

export function barrierOf({ firewall }: NodeRecord, port: HostPort): PortBarrier | null {
  const covers = ({ protocol, first, last }: PortBarrier): boolean =>
    protocol === port.protocol && first <= port.host && port.host <= last;
  return firewall?.barriers.find(covers) ?? null;
}

export function exposure(node: NodeRecord, owner: string, port: HostPort, obeys = true): Exposure {
  const place = { node, owner, host: port.host, protocol: port.protocol };
  // Only a node with the overlay reads its firewall.
  if (node.firewall === undefined || !carries(node))
    return { ...place, access: "unknown", barrier: null };
  const barrier = barrierOf(node, port);
  return {
    ...place,
    barrier,
    access: barrier === null ? "open" : obeys ? barrier.access : "passes",
  };
}

/** The published ports of a job on each of these nodes that answers them. */
export function exposuresOf(
  state: { readonly featureLevel: number; tasksOfJob(job: string): readonly Task[] },
  job: Job,
  nodes: readonly NodeRecord[],
): readonly Exposure[] {
  const services = job.spec.services.filter(
    ({ name, ports }) => ports.length > 0 && !job.stopped.includes(name),
  );
  if (services.length === 0) return [];
  const live = state.tasksOfJob(job.name).filter((task) => !isTerminal(task.state));
  const tasksOn = Map.groupBy(live, ({ node }) => node);
  return services.flatMap((service) =>
    nodes.flatMap((node) => {
      const tasks = tasksOn.get(node.id) ?? [];
      const answers = carries(node) && (!isWorker(node) || tasks.length > 0);
      const yielded = node.overlay?.kind === "on" ? (node.overlay.yielded ?? []) : [];
      const isHeld = (port: HostPort): boolean =>
        !yielded.some((each) => each.port === portName(port));
      const ports = [
        ...(answers ? ingressPorts(service).filter(isHeld) : []),
        ...tasks.filter((task) => task.service === service.name).flatMap(outerNodePorts),
      ];
      const isFiltered = obeysFirewalls(job, state) && node.firewall?.isObeyed === true;
      return [...new Map(ports.map((port) => [portName(port), port])).values()].map((port) => {
        const obeys =
          listensOnHost(service) || (isFiltered && !isKept(job.keptPorts, node.id, port));
        return exposure(node, `${job.name}.${service.name}`, port, obeys);
      });
    }),
  );
}
