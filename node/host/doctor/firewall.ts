import { networkInterfaces } from "node:os";
import { setTimeout as delay } from "node:timers/promises";
import { present } from "../../../lib/assert.ts";
import { listInWords } from "../../../lib/words.ts";
import type { Finding } from "../../../contract/doctor.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import { ownAddresses } from "../../machine/machine.ts";
import { MULTICAST_GROUPS } from "../../features/ingress/failover/keepalived.ts";
import type { Blocked } from "../../features/ingress/firewall-check.ts";
import { firewalldRules, withoutZone } from "../../features/overlay/firewall/firewalld.ts";
import {
  KEEP_NFT,
  type Listing,
  opening,
  readListings,
} from "../../features/overlay/firewall/listings.ts";
import {
  findDrop,
  iptablesTable,
  nftTable,
  type Packet,
} from "../../features/overlay/firewall/packet-filter.ts";
import { tunnelPort } from "../../features/overlay/requirements.ts";
import { kernelNames, NAME_SERVER_PORT, PROBE_PORT } from "../../features/overlay/site.ts";
import { hostsOf } from "../../features/overlay/tunnel/paths.ts";
import { shellLine } from "../../../lib/shell.ts";
import { note, type OpenPort, problem, type Subject } from "./finding.ts";
import { wantsOverlay } from "./overlay.ts";
import { ingressPorts, openPorts } from "./ports.ts";

/** A firewall of this machine that keeps other nodes from the node's port. */
export interface Barrier {
  readonly protocol: OpenPort["protocol"];
  readonly firewall: string;
  /** False if it may let the nodes pass, and drop only the packets of other senders. */
  readonly isSure: boolean;
  readonly fix: string;
  readonly hint: string;
}

/** After a start or a reload of firewalld, the node needs this long to set the zone itself. */
const ZONE_MS = 5_000;

const CALLERS = {
  peers: "other nodes",
  discovery: "nodes that look for this one in the local network",
  api: "the clients of the API",
  ingress: "the clients of the ingress",
  tasks: "the clients of this node's tasks",
} as const;

type Closed = Barrier & OpenPort;

/** Reads the rules that the kernel has now. This needs root. */
export async function checkFirewall(
  subject: Subject,
): Promise<{ findings: Finding[]; barriers: Barrier[] }> {
  const { settings, site } = subject;
  const listings = await readListings();
  const closed = closedIn(listings, openPorts(subject), settings);
  const findings = sureGroups(closed).map((group) => closedFinding(group, subject.isAlone));
  const barriers = closed.filter(({ use }) => use === "peers");
  const inside =
    wantsOverlay(settings) && tunnelPort(settings.listen) !== 0
      ? listings.flatMap((listing) => dropsOverlay(listing, site?.tag ?? "00000000") ?? [])
      : [];
  return { findings: [...findings, ...inside], barriers };
}

/** The same check for the ports of a proxy alone, and for VRRP if it has a `vrrpDevice`. */
export async function closedIngressPorts(
  settings: Subject["settings"],
  ingress: IngressSettings,
  vrrpDevice: string | null,
): Promise<Blocked> {
  const listings = isRoot() ? await readListings() : [];
  const ports = sureGroups(closedIn(listings, ingressPorts(ingress), settings)).map((group) => ({
    ...closedFinding(group, false),
    ports: group.map(({ port }) => port),
  }));
  const devices = vrrpDevice === null ? [] : [vrrpDevice];
  const vrrp = listings
    .flatMap((listing) => barrierIn(listing, { protocol: "vrrp", port: 0 }, devices) ?? [])
    .filter(({ isSure }) => isSure)
    .map(({ firewall, fix }) => problem("firewall", `The firewall, ${firewall}, drops VRRP`, fix));
  return { ports, vrrp };
}

function closedIn(
  listings: readonly Listing[],
  ports: readonly OpenPort[],
  settings: Subject["settings"],
): Closed[] {
  const listen = [`/ip4/${settings.publish === "::" ? "0.0.0.0" : settings.publish}/tcp/80`];
  const [ofNodes, ofClients] = [devicesOf(settings), devicesOf({ listen, advertise: [] })];
  return ports.flatMap((port) =>
    listings.flatMap((listing) => {
      const isForNodes = port.use === "peers" || port.use === "discovery";
      const barrier = barrierIn(listing, port, isForNodes ? ofNodes : ofClients);
      return barrier === null ? [] : { ...barrier, ...port };
    }),
  );
}

function devicesOf(settings: Parameters<typeof ownAddresses>[0]): string[] {
  const hosts = hostsOf(ownAddresses(settings, []));
  return Object.entries(networkInterfaces()).flatMap(([device, addresses = []]) =>
    addresses.some(({ address, family }) => family === "IPv4" && hosts.includes(address))
      ? device
      : [],
  );
}

/** The barrier is sure only if the packet is dropped on all `devices`. */
export function barrierIn(
  listing: Listing,
  wanted: Omit<Packet, "device">,
  devices: readonly string[],
): Omit<Barrier, "protocol"> | null {
  const read = listing.table === null ? iptablesTable : nftTable;
  const tables = devices.map((device) => read(listing.text, { ...wanted, device }));
  const sure = tables.flatMap((table) => findDrop(table, "surely") ?? []);
  const [drop] = [...sure, ...tables.flatMap((table) => findDrop(table, "possibly") ?? [])];
  if (drop === undefined) return null;
  const isSure = sure.length === devices.length;
  return { isSure, ...opening(listing, drop, { ...wanted, group: MULTICAST_GROUPS.ipv4 }) };
}

/** The ports that are surely closed, by firewall and use. */
function sureGroups(closed: readonly Closed[]): Closed[][] {
  const sure = closed.filter(({ isSure }) => isSure);
  return [...Map.groupBy(sure, ({ firewall, use }) => `${firewall} ${use}`).values()];
}

function closedFinding(group: readonly Closed[], isAlone: boolean): Finding {
  const { firewall, use, hint } = present(group[0], "a group has a member");
  const protocols = listInWords([...new Set(group.map(({ protocol }) => protocol.toUpperCase()))]);
  const ports = [...new Set(group.map(({ port }) => String(port)))];
  const message = `The firewall, ${firewall}, closes ${protocols} port${ports.length > 1 ? "s" : ""} ${listInWords(ports)} to ${CALLERS[use]}`;
  const isNeeded = use === "ingress" || (use === "peers" && !isAlone);
  return (isNeeded ? problem : note)(
    "firewall",
    message,
    group.map(({ fix }) => fix).join(" && "),
    hint,
  );
}

/** A node makes iptables and firewalld let its interfaces pass, but edits no table of a person. */
function dropsOverlay({ table, text }: Listing, tag: string): Finding | null {
  if (table === null || table.name === "firewalld") return null;
  const { bridge, tunnel } = kernelNames(tag);
  const packets: readonly (readonly [string, Packet])[] = [
    ["iifname", { protocol: "udp", port: NAME_SERVER_PORT, device: bridge }],
    ["iifname", { protocol: "udp", port: PROBE_PORT, device: tunnel }],
    ["iifname", { protocol: "tcp", port: 80, device: bridge, onward: tunnel }],
    ["oifname", { protocol: "tcp", port: 80, device: tunnel, onward: bridge }],
  ];
  const fixes = packets.flatMap(([side, packet]) => {
    const drop = findDrop(nftTable(text, packet), "surely");
    if (drop === null) return [];
    const place = shellLine([table.family, table.name, drop.input]);
    return `nft insert rule ${place} ${side} '"orch*"' accept`;
  });
  if (fixes.length === 0) return null;
  const message = `The table ${table.name} of nftables drops the lookups or connections of containers`;
  return problem("firewall", message, [...new Set(fixes)].join(" && "), KEEP_NFT);
}

export async function checkZone({ site, overlay }: Subject): Promise<Finding[]> {
  if (site === null || overlay?.facts.kind !== "on") return [];
  const isMissing = async (): Promise<boolean> =>
    withoutZone(await firewalldRules(), site.tag).length > 0;
  if (!(await isMissing())) return [];
  await delay(ZONE_MS);
  if (!(await isMissing())) return [];
  const add = "firewall-cmd --zone=trusted --add-interface=orchw-+ --add-interface=orchx-+";
  const message =
    "firewalld has the overlay in no zone, so published ports do not reach other nodes";
  return [problem("firewall", message, `${add} && ${add} --permanent`)];
}
