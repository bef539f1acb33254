import { readFileSync, statfsSync } from "node:fs";
import { isIPv4, SocketAddress } from "node:net";
import { arch, availableParallelism, networkInterfaces, platform, totalmem } from "node:os";
import { orNull } from "../../lib/errors.ts";
import { every } from "../../runtime/pulse.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { MAX_ADDRESSES } from "../../state/schemas/nodes/node.ts";
import { deviceFacts, searchGpus } from "./devices.ts";
import type { Resources } from "../../state/spec.ts";
import type { NodeSettings } from "./settings/settings.ts";
import { figureOf } from "./usage.ts";

/** Collects the facts about this machine that its node sends to the cluster. */

type Interfaces = ReturnType<typeof networkInterfaces>;

const MIB = 1024 * 1024;
/**
 * The share of the disk that tasks may reserve. The rest stays free, because databases, and orch
 * itself, stop on a full disk.
 */
const DISK_SHARE_PERCENT = 90;

function capacity(settings: NodeSettings): Resources {
  const disk = statfsSync(settings.dataDir);
  return {
    cpuMilli: figureOf(availableParallelism() * 1000 - settings.reserveCpuMilli),
    memoryMib: figureOf(Math.floor(totalmem() / MIB) - settings.reserveMemoryMib),
    diskMib: figureOf(((disk.blocks * disk.bsize) / MIB / 100) * DISK_SHARE_PERCENT),
  };
}

export function nodeFacts(
  settings: NodeSettings,
  engines: Pick<NodeFacts, "drivers" | "engineId" | "engineVersion" | "volumes">,
  orchVersion: string,
): NodeFacts {
  return {
    name: settings.name,
    addresses: ownAddresses(settings, []),
    datacenter: settings.datacenter,
    labels: settings.labels,
    os: platform(),
    arch: arch(),
    resources: capacity(settings),
    hardware: { cpuMilli: availableParallelism() * 1000, memoryMib: figureOf(totalmem() / MIB) },
    ...deviceFacts(settings.devices, searchGpus),
    ...engines,
    diskPressure: null,
    publishAddress: settings.publish,
    portRange: settings.portRange,
    orchVersion,
    featureLevel: FEATURE_LEVEL,
    mayVote: settings.vote,
    mayWork: settings.worker,
  };
}

/**
 * The addresses at which others can reach this node. `listeners` has the actual ports, because a
 * node may be told to listen on port 0.
 */
export function ownAddresses(
  { advertise, listen }: Pick<NodeSettings, "advertise" | "listen">,
  listeners: readonly string[],
  interfaces: Interfaces = networkInterfaces(),
): readonly string[] {
  const real = listen.map((address) => withRealPort(address, listeners));
  const found = real.flatMap((address) => reachable(address, interfaces));
  // Without a network, only other nodes of this machine can reach the node.
  const own = found.length > 0 ? found : real.slice(0, 1).map(onLoopback);
  return [...new Set([...advertise, ...own])].slice(0, MAX_ADDRESSES);
}

function onLoopback(address: string): string {
  return address.replace("/0.0.0.0/", "/127.0.0.1/").replace("/::/", "/::1/");
}

function withRealPort(address: string, listeners: readonly string[]): string {
  const match = /^(\/ip[46]\/)([^/]+)\/tcp\/0$/.exec(address);
  if (match === null) return address;
  const [, family = "", ip = ""] = match;
  const start = ip === "0.0.0.0" || ip === "::" ? family : `${family}${ip}/`;
  const port = listeners.find((listener) => listener.startsWith(start))?.split("/")[4];
  return `${family}${ip}/tcp/${port ?? 0}`;
}

/**
 * Passes the current addresses to `tell`, at once and after each change. A change counts only if
 * two checks in a row find it, because the interfaces of containers appear and disappear often.
 * Returns a function that stops the checks.
 */
export function followAddresses(
  look: () => readonly string[],
  tell: (addresses: readonly string[]) => void,
  everyMs: number,
): () => void {
  let seen = look();
  let told = seen;
  tell(told);
  return every(everyMs, () => {
    const now = look();
    // A machine without a cable has only its loopback address, which is of no use to anybody. It
    // will probably get its old address back.
    const isUnplugged = now.every((address) => /^\/ip[46]\/(?:127\.|::1\/)/.test(address));
    if (!isUnplugged && now.join() === seen.join() && now.join() !== told.join()) {
      told = now;
      tell(told);
    }
    seen = now;
  });
}

/**
 * The interfaces that container engines and the overlay make. Other machines cannot dial their
 * addresses, or only while the cluster works.
 */
export const CONTAINER_BRIDGE: RegExp =
  /^(?:orch[bwx]?-[0-9a-f]{8,10}|docker\d+|br-[0-9a-f]{12}|docker_gwbridge|(?:cni-)?podman\d+)$/;

/** Linux lists a floating address of IPv4 under this name, as if it were an interface. */
export const FLOATING_LABEL = "orch-address";

/** IPv6 has no labels. But a floating address is a single one, and is marked as deprecated. */
function floatingIpv6(): readonly string[] {
  const lines = orNull(() => readFileSync("/proc/net/if_inet6", "latin1")) ?? "";
  return [...lines.matchAll(/^(\w{32}) \w+ 80 \w+ \w*[2367abef]\w /gm)].map(([, hex = ""]) =>
    canonicalIp(hex.replaceAll(/(\w{4})(?!$)/g, "$1:")),
  );
}

/** Writes an IP address as the kernel lists it. */
export function canonicalIp(address: string): string {
  return new SocketAddress({ address, family: isIPv4(address) ? "ipv4" : "ipv6" }).address;
}

/**
 * Replaces 0.0.0.0 and ::, which nobody can dial, by the addresses of this machine. A link-local
 * IPv6 address is left out, because it means nothing without the name of the dialler's interface.
 * So is the floating address of the ingress, which moves to other machines.
 */
function reachable(address: string, interfaces: Interfaces): string[] {
  const match = /^\/ip([46])\/(?:0\.0\.0\.0|::)\/(.*)$/.exec(address);
  if (match === null) return [address];
  const [, version, rest = ""] = match;
  const floating = version === "6" ? floatingIpv6() : [];
  return Object.entries(interfaces)
    .flatMap(([name, list]) =>
      CONTAINER_BRIDGE.test(name) || name === FLOATING_LABEL ? [] : (list ?? []),
    )
    .filter(({ family, internal }) => !internal && family === `IPv${version}`)
    .filter(({ address: ip }) => !ip.startsWith("fe80:") && !floating.includes(ip))
    .map(({ address: ip }) => `/ip${version}/${ip}/${rest}`);
}
