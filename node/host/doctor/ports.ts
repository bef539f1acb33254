import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import type { Assignment } from "../../../runtime/worker/checkpoint.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import { tunnelPort } from "../../features/overlay/requirements.ts";
import { MDNS_PORT } from "../../network/libp2p/discovery/mdns.ts";
import type { OpenPort, Subject } from "./finding.ts";
import { wantsOverlay } from "./overlay.ts";
import type { FirewallFacts } from "../../../state/overlay/rows.ts";

/**
 * Every port that orch opens to other machines. `dropsOverlay` checks the ports inside the
 * overlay.
 */
export function openPorts({
  settings,
  node,
  isAlone,
  served,
}: Pick<Subject, "settings" | "node" | "isAlone" | "served">): readonly OpenPort[] {
  const ports = new Set(settings.listen.map((address) => tunnelPort([address])));
  const all = [...ports].map((port): OpenPort => ({ use: "peers", protocol: "tcp", port }));
  if (wantsOverlay(settings))
    all.push({ use: "peers", protocol: "udp", port: tunnelPort(settings.listen) });
  const discovery = settings.discovery && node === "runs" && !isAlone;
  return [...all, ...sidePorts({ ...settings, discovery }), ...served].filter(
    ({ port }) => port !== 0,
  );
}

/** The ports for multicast DNS and the API, if the node opens them to other machines. */
export function sidePorts({ discovery, apiTls }: Subject["settings"]): FirewallFacts["ownPorts"] {
  const api = apiTls?.address;
  const isOpen = api !== undefined && api.port !== 0 && !isLoopbackHost(api.host);
  return [
    ...(discovery ? [{ use: "discovery", protocol: "udp", port: MDNS_PORT } as const] : []),
    ...(isOpen ? [{ use: "api", protocol: "tcp", port: api.port } as const] : []),
  ];
}

/** The health address is on these too. A balancer or a tunnel on loopback needs no open port. */
export function ingressPorts(settings: IngressSettings | null): readonly OpenPort[] {
  if (settings === null) return [];
  const { httpPort, httpsPort, loadBalancers, trustedProxies = [] } = settings;
  if ([...loadBalancers, ...trustedProxies].some((each) => /^(?:127\.|::1\b)/.test(each)))
    return [];
  return [httpPort, httpsPort].map((port) => ({ use: "ingress", protocol: "tcp", port }));
}

/** Packets for a container with its own network are forwarded, and so pass the rules for input. */
export function publishedPorts({ container }: Assignment): readonly OpenPort[] {
  if (container.image !== null && container.options.networkMode !== "host") return [];
  return container.ports.flatMap(({ host, protocol, address }) =>
    address === undefined ? { use: "tasks", protocol, port: host } : [],
  );
}
