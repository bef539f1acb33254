import { isLoopbackHost } from "../../lib/net/loopback.ts";
import type { NodeId } from "../ids.ts";
import { hasSwarmMeaning, type Job } from "../jobs/job.ts";
import type { PortSpec, ServiceSpec } from "../spec.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { ingressHost, ingressPorts } from "../overlay/membership.ts";
import { type HostPort, type KeptPort, portName } from "../overlay/rows.ts";

/*
 * A published port obeys the firewall of each node. One that worked before a take-over or an
 * upgrade is kept open on the nodes that had its tasks then. See decision 0145.
 */

/** Under Swarm, ports pass all firewalls. */
export function obeysFirewalls(job: Job, cluster: { readonly featureLevel: number }): boolean {
  return cluster.featureLevel >= 5 && !hasSwarmMeaning(job);
}

export function isLoopbackPort({ address }: Pick<PortSpec, "address">): boolean {
  return address !== undefined && isLoopbackHost(address);
}

/** The ports of a task that only its own node answers, without those on loopback. */
export function outerNodePorts({ spec, ports }: Task): readonly HostPort[] {
  return ports.flatMap(({ host, protocol }, i) =>
    ingressHost(spec, i) === null && !isLoopbackPort(spec.ports[i] ?? {}) ? { host, protocol } : [],
  );
}

/** Whether a service listens on the machine itself, so that its ports obey without orch's help. */
export function listensOnHost({ image, options }: ServiceSpec): boolean {
  return image === null || options.networkMode === "host";
}

/** The ports that other machines reach on the node of a task, and that are translated there. */
export function workingPorts(task: Task): readonly KeptPort[] {
  const { node, state, spec } = task;
  if (node === null || listensOnHost(spec) || isTerminal(state)) return [];
  const ports = [...ingressPorts(spec), ...outerNodePorts(task)];
  return ports.map(({ host, protocol }) => ({ host, protocol, node }));
}

const KEYS: WeakMap<readonly KeptPort[], ReadonlySet<string>> = new WeakMap();

/** A job can have thousands of kept ports, so each list is indexed once. */
export function isKept(
  kept: readonly KeptPort[] | undefined,
  node: NodeId | null,
  port: HostPort,
): boolean {
  if (kept === undefined) return false;
  const keys = KEYS.get(kept) ?? new Set(kept.map((each) => `${each.node} ${portName(each)}`));
  KEYS.set(kept, keys);
  return keys.has(`${node} ${portName(port)}`);
}

/**
 * A job's next record keeps the ports that it still publishes, unless it names its own. During an
 * update it keeps all, because a failure may take any of its services back.
 */
export function withKeptPorts(job: Job, old: Job | undefined): Job {
  const kept = job.keptPorts ?? old?.keptPorts;
  if (kept === undefined) return job;
  const published = new Set(
    job.spec.services.flatMap((service) => {
      const own = service.ports.filter(
        (port, i) => ingressHost(service, i) === null && !isLoopbackPort(port),
      );
      return [...ingressPorts(service), ...own].map(
        ({ host, protocol }) => `${host ?? "any"}/${protocol}`,
      );
    }),
  );
  const mayGoBack = job.rollouts?.some(({ kind, state }) => kind === "update" && state !== "done");
  const keptPorts = kept.filter(
    (port) =>
      mayGoBack === true || published.has(portName(port)) || published.has(`any/${port.protocol}`),
  );
  const { keptPorts: _own, ...rest } = job;
  return keptPorts.length === 0 ? rest : { ...rest, keptPorts };
}
