import { existsSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { faultOf, messageOf } from "../../../lib/errors.ts";
import { overlap } from "../../../lib/net/ip-range.ts";
import { listInWords } from "../../../lib/words.ts";
import { nodeId } from "../../../state/ids.ts";
import { subnetAt, USUAL_RANGE } from "../../../state/overlay/addresses.ts";
import type { Finding } from "../../../contract/doctor.ts";
import { hasProgram, run } from "../../features/overlay/command.ts";
import { createTables } from "../../features/overlay/firewall/rules.ts";
import { newRange } from "../../features/overlay/new-range.ts";
import {
  chooseRange,
  impliedRoutes,
  machineRoutes,
  type Route,
} from "../../features/overlay/range.ts";
import { PACKAGES, routeInRange, tunnelPort } from "../../features/overlay/requirements.ts";
import { isRoot } from "../../machine/settings/flags.ts";
import type { NodeSettings } from "../../machine/settings/settings.ts";
import { installCommand } from "./distribution.ts";
import { shellLine } from "../../../lib/shell.ts";
import { note, problem, type Subject } from "./finding.ts";

/* Tries what the overlay needs from the machine: programs, parts of the kernel, and addresses. */

/** The overlay works without these, but worse. */
const HELPFUL = {
  conntrack: "clients may keep sending to tasks that are gone",
  iptables: "the machine may forward packets for its neighbours",
};

export function wantsOverlay({ overlay, driver, listen }: NodeSettings): boolean {
  return overlay && driver !== "memory" && tunnelPort(listen) !== 0;
}

/** Null if the program succeeds, and otherwise its complaint. */
function failureOf(program: string, words: string[], input?: string): Promise<string | null> {
  return run(program, words, input).then(() => null, messageOf);
}

export async function checkTools(): Promise<Finding[]> {
  const missing = Object.entries(PACKAGES).filter(([program]) => !hasProgram(program));
  const tried = Object.entries(PACKAGES).map(async ([program, name]) => {
    // The `ip` of BusyBox exists, but has no JSON.
    const words = program === "ip" ? ["-json", "link", "show", "lo"] : ["--version"];
    const failure = hasProgram(program) ? await failureOf(program, words) : null;
    if (failure === null) return [];
    return problem("tools", `\`${program}\` does not work (${failure})`, installCommand([name]));
  });
  const findings = (await Promise.all(tried)).flat();
  if (missing.length > 0) {
    const programs = listInWords(missing.map(([program]) => `\`${program}\``));
    const fix = installCommand(missing.map(([, name]) => name));
    findings.push(problem("tools", `The machine lacks ${programs}, which the overlay needs`, fix));
  }
  for (const [program, harm] of Object.entries(HELPFUL))
    if (!hasProgram(program))
      findings.push(note("tools", `Without \`${program}\`, ${harm}`, installCommand([program])));
  return findings;
}

export async function checkKernel({ overlay }: Subject): Promise<Finding[]> {
  if (overlay?.facts.kind === "on") return overlay.isUserspace ? [slowTunnel()] : [];
  if (!isRoot() || !hasProgram("ip")) return [];
  // The kernel removes the new network namespace, with all that is in it, when the program ends.
  const apart = (command: string, input?: string): Promise<string | null> =>
    failureOf("unshare", ["--net", ...command.split(" ")], input);
  const refusal = await apart("true");
  if (refusal !== null) {
    const hint = "In a container, orch needs the capabilities NET_ADMIN and SYS_ADMIN.";
    return [problem("kernel", `Root may not change the network (${refusal})`, null, hint)];
  }
  const addresses = { range: USUAL_RANGE, subnet: subnetAt(USUAL_RANGE, 0), publish: null };
  const rules = createTables({ node: nodeId(""), tag: "00000000", folder: "", ...addresses });
  const [wireguard, ...others] = await Promise.all([
    apart("ip link add trial type wireguard"),
    hasProgram("nft") ? apart("nft --file -", rules) : null,
    apart("ip link add trial type vxlan external gpe dstport 4790"),
    // Loading this module would make the firewall filter all bridges of the machine.
    existsSync("/proc/sys/net/bridge") ? null : failureOf("modprobe", ["-n", "br_netfilter"]),
  ]);
  const lacks = ["the rules of nftables", "VXLAN", "br_netfilter"].flatMap((name, at) =>
    others[at] === null ? [] : kernelLacks(`${name} (${others[at]})`),
  );
  return wireguard === null ? lacks : [...lacks, withoutWireguard()];
}

function kernelLacks(what: string): Finding {
  const hint = "Then reboot. In a container, its host must load the module.";
  return problem("kernel", `The kernel does not support ${what}`, installCommand(["kernel"]), hint);
}

function withoutWireguard(): Finding {
  if (!existsSync("/dev/net/tun")) return kernelLacks("WireGuard, and /dev/net/tun is missing");
  if (hasProgram("wireguard-go")) return slowTunnel();
  const message = "The kernel has no WireGuard, and `wireguard-go` is not installed";
  return problem("kernel", message, installCommand(["wireguard-go"]));
}

function slowTunnel(): Finding {
  const message = "The kernel has no WireGuard, so the much slower wireguard-go runs the tunnel";
  return { ...kernelLacks("WireGuard"), severity: "note", message };
}

export async function checkRange({ settings, node, site }: Subject): Promise<Finding[]> {
  const routes = await machineRoutes();
  if (site !== null) {
    const others = routes.filter(({ device }) => !device.endsWith(site.tag));
    const route = routeInRange(others, site.range);
    const range = `the cluster's range ${site.range}`;
    if (route !== undefined) return [overlapping(route, range)];
    const hint =
      "If so, the node reaches no machine in that range. Only a new cluster can have another.";
    return impliedRoutes(others)
      .filter(({ subnet }) => overlap(subnet, site.range))
      .map(({ subnet }) =>
        note(
          "range",
          `The machine may be in a cloud's network ${subnet}, which overlaps ${range}`,
          null,
          hint,
        ),
      );
  }
  if (node !== "none") return [];
  const refusal = await newRange(settings.overlayRange).then(() => null, faultOf);
  if (refusal !== null) {
    const free = chooseRange(routes);
    const fix = free === null ? null : `orch node init --overlay-range ${free}`;
    return [problem("range", refusal.message, fix, free === null ? refusal.hint : "")];
  }
  const route = settings.overlayRange === null ? routeInRange(routes, USUAL_RANGE) : undefined;
  if (route === undefined) return [];
  const finding = overlapping(route, `the usual range ${USUAL_RANGE}`);
  const hint = "This matters only if the machine joins a cluster with that range.";
  return [{ ...finding, severity: "note", hint }];
}

function overlapping({ subnet, device }: Route, range: string): Finding {
  const message = `The route to ${subnet} on ${device} overlaps ${range}`;
  const network = /^br-([0-9a-f]{12})$/.exec(device)?.[1];
  if (network !== undefined)
    return problem("range", message, `docker network rm ${network}`, "Give it another subnet.");
  if (/^orch[bwx]-/.test(device))
    return problem("range", message, null, "It belongs to another node. Run one on each machine.");
  // Without the route of its own address, the machine could be cut off.
  if (networkInterfaces()[device]?.some(({ cidr }) => overlap(cidr ?? "", subnet)) === true) {
    const hint = `Give ${device} another address, or create the cluster with another --overlay-range.`;
    return problem("range", message, null, hint);
  }
  const fix = `ip route flush table all exact ${shellLine([subnet])}`;
  return problem("range", message, fix, "Also remove it where it is configured, such as in a VPN.");
}
