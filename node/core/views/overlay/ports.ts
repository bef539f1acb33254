import { exposureRanges, limitedText, portDrafts } from "../../../../conditions/ports.ts";
import type { ProblemView } from "../../../../contract/common.ts";
import type { OpenPortView } from "../../../../contract/overlay.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { runsProxy, settingsIn } from "../../../../state/ingress/proxies.ts";
import type { IngressSettings } from "../../../../state/ingress/routes.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { INGRESS_SETTINGS } from "../../../../state/names.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { type Exposure, exposure, exposuresOf } from "../../../../state/ports/exposure.ts";
import { obeysFirewalls } from "../../../../state/ports/kept-ports.ts";
import { inOrder } from "../answer.ts";

/** Lists every port that orch or a task offers to other machines, node by node. */
export function listPorts(state: ClusterState): readonly OpenPortView[] {
  const nodes = inOrder(state.nodes.values());
  const ingress = settingsIn(state.configs.get(INGRESS_SETTINGS)?.data ?? "");
  const published = [...state.jobs.values()].flatMap((job) => exposuresOf(state, job, nodes));
  const byNode = Map.groupBy(published, ({ node }) => node);
  return nodes.flatMap((node) => {
    const all = [...ownPorts(node, ingress), ...(byNode.get(node) ?? [])];
    return exposureRanges(all)
      .toSorted((a, b) => a.first.host - b.first.host)
      .map(({ first: { owner, access, barrier }, ports, command }) => {
        const firewall = barrier?.firewall ?? null;
        return { node: node.name, ports, owner, access, firewall, command };
      });
  });
}

function ownPorts(node: NodeRecord, ingress: IngressSettings | null): readonly Exposure[] {
  const outer = node.addresses.filter((address) => !/^\/ip(?:4\/127\.|6\/::1\/)/.test(address));
  const peers = new Set(
    outer
      .join()
      .match(/(?<=\/tcp\/)\d+/g)
      ?.map(Number),
  );
  const proxy =
    ingress !== null && runsProxy(ingress, node) ? [ingress.httpPort, ingress.httpsPort] : [];
  const tunnel = node.overlay?.kind === "on" ? [node.overlay.port] : [];
  return [
    ...[...peers].map((host) => exposure(node, "nodes", { host, protocol: "tcp" })),
    ...tunnel.map((host) => exposure(node, "tunnel", { host, protocol: "udp" })),
    ...proxy.map((host) => exposure(node, "ingress", { host, protocol: "tcp" })),
    ...(node.firewall?.ownPorts ?? []).map(({ use, protocol, port: host }) =>
      exposure(node, use, { host, protocol }),
    ),
  ];
}

/** The ports of these jobs that should obey a firewall with barriers. */
export function filteredExposures(state: ClusterState, jobs: Iterable<Job>): readonly Exposure[] {
  const nodes = inOrder(state.nodes.values()).filter(
    ({ firewall, liveness }) => firewall?.barriers[0] !== undefined && liveness === "ready",
  );
  if (nodes.length === 0) return [];
  return [...jobs].flatMap((job) =>
    obeysFirewalls(job, state) ? exposuresOf(state, job, nodes) : [],
  );
}

/** What a deployment says about the firewalls. */
export function portWarnings(state: ClusterState, name: string): readonly ProblemView[] {
  const job = state.jobs.get(name);
  const all = filteredExposures(state, job === undefined ? [] : [job]);
  return [...Map.groupBy(all, ({ owner }) => owner)].flatMap(([owner, own]) =>
    [...portDrafts(owner, own), limitedText(own)].flatMap((text) => {
      const path = `services.${owner.slice(name.length + 1)}.ports`;
      if (text === null) return [];
      return {
        path,
        file: "",
        line: 0,
        column: 0,
        message: `t${text.summary.slice(1)}`,
        hint: text.cause,
      };
    }),
  );
}
