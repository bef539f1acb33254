import { someInWords } from "../../../lib/words.ts";
import type { Finding, FindingView } from "../../../contract/doctor.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import { hostOf } from "../../features/overlay/tunnel/paths.ts";
import type { Checkup, Path } from "./checkup.ts";
import { shellLine } from "../../../lib/shell.ts";
import { note, problem } from "./finding.ts";
import type { Visit } from "./visits.ts";
import { describePressure } from "../../../state/nodes/node-record.ts";

/* Compares what the nodes have found, and decides which machine must be mended. No I/O. */

/** Smaller differences between the dates of two machines confuse nobody. */
const CLOCK_MS = 2_000;
const LOOK_THERE = "orch doctor";

/** A path that one node has tried to another. */
interface Tried extends Path {
  readonly from: Visit;
  readonly to: Visit;
}

export function judgeCluster(visits: readonly Visit[]): FindingView[] {
  const byId = new Map(visits.map((visit) => [visit.node.id, visit]));
  const tried = visits.flatMap((from) =>
    (checkupOf(from)?.paths ?? []).flatMap((path) => {
      const to = byId.get(path.node);
      return to === undefined ? [] : { ...path, from, to };
    }),
  );
  const inbound = Map.groupBy(tried, ({ to }) => to);
  return [
    ...visits.flatMap((visit) =>
      judgeNode(visit, inbound.get(visit) ?? []).map((finding) => on(visit, finding)),
    ),
    ...judgeTunnels(tried),
    ...judgeSizes(tried),
    ...judgeClocks(visits),
  ];
}

function checkupOf({ outcome }: Visit): Checkup | null {
  return outcome.kind === "answered" ? outcome.checkup : null;
}

function on({ node }: Visit, finding: Finding): FindingView {
  return { node: node.name, ...finding };
}

function barriersOf(visit: Visit, protocol: "tcp" | "udp"): Checkup["barriers"] {
  return checkupOf(visit)?.barriers.filter((barrier) => barrier.protocol === protocol) ?? [];
}

function judgeNode(visit: Visit, inbound: readonly Tried[]): Finding[] {
  const { node, outcome } = visit;
  if (outcome.kind === "silent") return [whySilent(node, outcome.reason, inbound)];
  if (outcome.kind !== "answered" && node.status === "down") return [whySilent(node, "", inbound)];
  const own = outcome.kind === "answered" ? outcome.checkup.findings : fromRecord(node);
  const findings = [...own, ...judgePort(visit, inbound)];
  if (node.diskPressure !== null && !own.some(({ check }) => check === "disk")) {
    const hint = "The pressure ends when one and a half times --min-free-disk is free.";
    findings.push(
      problem(
        "disk",
        describePressure("The node", node.diskPressure),
        "docker image prune --force",
        hint,
      ),
    );
  }
  if (outcome.kind === "late")
    findings.push(
      problem("node", "The time was up before the node had answered", "orch doctor --timeout 5m"),
    );
  return findings;
}

/** What the cluster knows about a node that was not asked. */
function fromRecord({ engineLostAt, overlay }: NodeView): Finding[] {
  const findings: Finding[] = [];
  if (engineLostAt !== null)
    findings.push(
      problem("engine", "The Docker engine does not answer", "systemctl restart docker"),
    );
  if (overlay?.status === "off")
    findings.push(
      note("node", `The node has no overlay, because ${overlay.reason}`, null, overlay.hint),
    );
  return findings;
}

function whySilent({ name, status }: NodeView, reason: string, inbound: readonly Tried[]): Finding {
  const start = status === "down" ? "The node is down" : "The node does not answer";
  const gone = `Run this on ${name} itself. If the machine is gone for good, run \`orch node rm ${name}\` on another node.`;
  const [first] = inbound;
  if (first === undefined || inbound.some(({ failure }) => failure === null))
    return problem("node", reason === "" ? start : `${start} (${reason})`, LOOK_THERE, gone);
  // Only the machine itself knows how its node is started.
  return problem("node", `${start} (${first.address}: ${first.failure})`, LOOK_THERE, gone);
}

function judgePort(visit: Visit, inbound: readonly Tried[]): Finding[] {
  const failed = inbound.filter(({ failure }) => failure !== null);
  const [first] = failed;
  const barriers = barriersOf(visit, "tcp");
  // The node itself has reported a sure barrier.
  if (first === undefined || barriers.some(({ isSure }) => isSure)) return [];
  const who = someInWords(failed.map(({ from }) => from.node.name));
  const message = `${who} cannot connect to TCP ${first.address} (${first.failure})`;
  const [barrier] = barriers;
  if (!visit.node.holdsLog && failed.every(({ mayBeBehindNat }) => mayBeBehindNat))
    return aboutTcp(
      note("ports", message, barrier?.fix ?? null, "This is normal for a node behind NAT."),
    );
  if (barrier !== undefined) {
    const { firewall, fix, hint } = barrier;
    return aboutTcp(problem("ports", `${message}, probably because of ${firewall}`, fix, hint));
  }
  const hint =
    "Allow the port in the firewall of your provider or router, and in the callers' rules for outgoing packets. If the address is wrong, use --advertise.";
  return aboutTcp(problem("ports", message, null, hint));
}

function aboutTcp(finding: Finding): Finding[] {
  return [{ ...finding, protocol: "tcp" }];
}

/**
 * Gives each path to the end that is in more of these paths, because one machine that is at fault
 * breaks the paths to all others. `bonus` is added to that number.
 */
function blame(paths: readonly Tried[], bonus: (end: Visit) => number): Map<Visit, Tried[]> {
  const ends = Map.groupBy(
    paths.flatMap(({ from, to }) => [from, to]),
    (end) => end,
  );
  const count = (end: Visit): number => (ends.get(end)?.length ?? 0) + bonus(end);
  return Map.groupBy(paths, ({ from, to }) => {
    const lead = count(from) - count(to);
    return lead > 0 || (lead === 0 && from.node.id < to.node.id) ? from : to;
  });
}

function othersOf(end: Visit, paths: readonly Tried[]): string {
  return someInWords([
    ...new Set(paths.map(({ from, to }) => (from === end ? to : from).node.name)),
  ]);
}

function portOf(end: Visit): number | null {
  const { overlay } = end.node;
  return checkupOf(end)?.tunnelPort ?? (overlay?.status === "on" ? overlay.port : null);
}

/** Whether the node's own findings explain why its tunnels fail. */
function isSettled(end: Visit): boolean {
  if (end.outcome.kind === "silent" || portOf(end) === null) return true;
  return barriersOf(end, "udp").some(({ isSure }) => isSure);
}

function judgeTunnels(tried: readonly Tried[]): FindingView[] {
  const broken = tried.filter(
    ({ tunnel, from, to }) =>
      (tunnel === "silent" || tunnel === "relayed") && !isSettled(from) && !isSettled(to),
  );
  return [...blame(broken, (end) => barriersOf(end, "udp").length * broken.length)].map(
    ([end, paths]) => {
      const isSilent = paths.some(({ tunnel }) => tunnel === "silent");
      const effect = isSilent ? "gets no answer" : "goes through another node";
      const message = `The tunnel to ${othersOf(end, paths)} ${effect}, because UDP port ${portOf(end)} is not reached`;
      const [barrier] = barriersOf(end, "udp");
      if (!isSilent && paths.every(({ mayBeBehindNat }) => mayBeBehindNat))
        return on(
          end,
          note("ports", message, barrier?.fix ?? null, "This is normal between nodes behind NAT."),
        );
      const hint =
        "Allow the port in both directions: in the machine's rules for outgoing packets, and in the firewall of your provider or router. If you have just done so, check again in a minute.";
      return on(end, problem("ports", message, barrier?.fix ?? null, barrier?.hint ?? hint));
    },
  );
}

function judgeSizes(tried: readonly Tried[]): FindingView[] {
  const narrow = tried.filter((path) => path.narrow !== null);
  const devices = new Map(narrow.map((path) => [path.from, path.narrow?.device ?? ""]));
  return [...blame(narrow, (end) => (devices.has(end) ? 0.5 : 0))].map(([end, paths]) => {
    const mtu = Math.min(...paths.map((path) => path.narrow?.mtu ?? Infinity));
    const message = `Large packets vanish on the path to ${othersOf(end, paths)}, so connections hang. ${mtu} bytes pass`;
    // The answer of that node, with the name of its interface, may have vanished too.
    const lookup = `"$(ip -o address show to ${shellLine([hostOf(paths[0]?.address ?? "")])} | cut -d' ' -f2)"`;
    const device = devices.get(end);
    const fix = `ip link set dev ${device === undefined ? lookup : shellLine([device])} mtu ${mtu}`;
    return on(
      end,
      problem("mtu", message, fix, "Also set this MTU in the machine's network settings."),
    );
  });
}

/** The right date is that of the middle clock. Clocks that a time service has set count first. */
function judgeClocks(visits: readonly Visit[]): FindingView[] {
  const clocks = visits.flatMap((visit) => {
    if (visit.outcome.kind !== "answered") return [];
    const { checkup, sentMs, receivedMs } = visit.outcome;
    // Nobody knows how long each message took, so the clock's lead lies between these two.
    const [leastMs, mostMs] = [checkup.endedMs - receivedMs, checkup.startedMs - sentMs];
    const isSet = checkup.isSynchronized === true;
    return {
      visit,
      isSet,
      leadMs: (leastMs + mostMs) / 2,
      errorMs: Math.abs(mostMs - leastMs) / 2,
    };
  });
  const trusted = clocks.some(({ isSet }) => isSet) ? clocks.filter(({ isSet }) => isSet) : clocks;
  const sorted = trusted.toSorted((a, b) => a.leadMs - b.leadMs);
  const middle = sorted.slice(
    Math.floor((sorted.length - 1) / 2),
    Math.floor(sorted.length / 2) + 1,
  );
  const right = middle.find(({ visit }) => visit.node.manager) ?? middle[0];
  if (right === undefined) return [];
  return clocks.flatMap(({ visit, leadMs, errorMs }) => {
    const aheadMs = leadMs - right.leadMs;
    if (Math.abs(aheadMs) <= CLOCK_MS + errorMs + right.errorMs) return [];
    const seconds = Math.round(Math.abs(aheadMs) / 1_000);
    const message = `The clock is ${seconds} s ${aheadMs > 0 ? "ahead of" : "behind"} that of ${right.visit.node.name}`;
    const fix = `date --set='${aheadMs > 0 ? "-" : "+"}${seconds} seconds'`;
    return on(
      visit,
      problem("clock", message, fix, "A time service, such as chrony, keeps it right."),
    );
  });
}
