import { exposureRanges, limitedText, portDrafts } from "../../../../conditions/ports.ts";
import type { ProblemView } from "../../../../contract/common.ts";
import type { OpenPortView } from "../../../../contract/overlay.ts";
import { same } from "../../../../state/equal.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { runsProxy, settingsIn } from "../../../../state/ingress/proxies.ts";
import type { IngressSettings } from "../../../../state/ingress/routes.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { INGRESS_SETTINGS } from "../../../../state/names.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { portName } from "../../../../state/overlay/rows.ts";
import {
  type Exposure,
  exposure,
  exposuresOf,
  type OuterListeners,
} from "../../../../state/ports/exposure.ts";
import { obeysFirewalls } from "../../../../state/ports/kept-ports.ts";
import { inOrder } from "../answer.ts";

/** These hold the ports that Docker publishes, which pass the firewall. */
const OF_ENGINE: ReadonlySet<string> = new Set(["docker-proxy", "dockerd"]);
const UNANSWERED = {
  ports: "any",
  owner: "other programs",
  access: "unknown",
  firewall: null,
  command: null,
} as const;

/** Lists every port that other machines can call, node by node. */
export function listPorts(
  state: ClusterState,
  listeners: OuterListeners = {},
): readonly OpenPortView[] {
  const nodes = inOrder(state.nodes.values());
  const ingress = settingsIn(state.configs.get(INGRESS_SETTINGS)?.data ?? "");
  const published = [...state.jobs.values()].flatMap((job) => exposuresOf(state, job, nodes));
  const byNode = Map.groupBy(published, ({ node }) => node);
  return nodes.flatMap((node) => {
    const found = listeners[node.id];
    const known = [...ownPorts(node, ingress, found ?? []), ...(byNode.get(node) ?? [])];
    const rows = exposureRanges([...known, ...otherPorts(node, known, found ?? [])])
      .toSorted((a, b) => a.first.host - b.first.host)
      .map(({ first: { owner, access, barrier }, ports, command }) => {
        const firewall = barrier?.firewall ?? null;
        return { node: node.name, ports, owner, access, firewall, command };
      });
    return found === undefined ? [...rows, { node: node.name, ...UNANSWERED }] : rows;
  });
}

function otherPorts(
  node: NodeRecord,
  known: readonly Exposure[],
  found: OuterListeners[string],
): readonly Exposure[] {
  const listed = new Set(known.filter(({ access }) => access !== "taken").map(portName));
  const programs = new Map(found.map(({ port, program }) => [port, program]));
  return [...programs]
    .flatMap(([name, program]) => {
      const port = {
        host: Number.parseInt(name, 10),
        protocol: name.endsWith("udp") ? "udp" : "tcp",
      } as const;
      return listed.has(name)
        ? []
        : exposure(node, `program: ${program}`, port, !OF_ENGINE.has(program));
    })
    .toSorted((a, b) => a.host - b.host);
}

/** A node that has just joined has not tried the port yet, so a present listener counts too. */
function proxyPort(node: NodeRecord, host: number, found: OuterListeners[string]): Exposure {
  const own = exposure(node, "ingress", { host, protocol: "tcp" });
  const yielded = node.overlay?.kind === "on" ? (node.overlay.yielded ?? []) : [];
  const others = [...yielded, ...found.filter(({ program }) => program !== "haproxy")];
  const isTaken = others.some(({ port }) => port === portName(own));
  return isTaken ? { ...own, access: "taken", barrier: null } : own;
}

function ownPorts(
  node: NodeRecord,
  ingress: IngressSettings | null,
  found: OuterListeners[string],
): readonly Exposure[] {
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
    ...proxy.map((host) => proxyPort(node, host, found)),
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
  const before = state.versionsOf(name).at(-2)?.services;
  return [...Map.groupBy(all, ({ owner }) => owner)].flatMap(([owner, own]) => {
    const service = owner.slice(name.length + 1);
    const [old, now] = [before, job?.spec.services].map(
      (services) => services?.find((each) => each.name === service)?.ports,
    );
    return [...portDrafts(owner, own), same(old, now) ? null : limitedText(own)].flatMap((text) => {
      const path = `services.${service}.ports`;
      if (text === null) return [];
      return {
        path,
        file: "",
        line: 0,
        column: 0,
        message: `t${text.summary.slice(1)}`,
        hint: text.cause,
      };
    });
  });
}
