import type { Condition } from "../contract/conditions.ts";
import { portRanges, rangeText } from "../lib/net/port-ranges.ts";
import { sentences, someInWords } from "../lib/words.ts";
import type { Exposure } from "../state/ports/exposure.ts";
import { about, advice, type Draft } from "./condition.ts";
import type { Found } from "./what-if.ts";

/* Says what the firewalls of the nodes do with published ports. */

const DIAGNOSIS = advice("See all ports", "network", "ports");
/** More commands would not be read. `orch network ports` has all. */
const MAX_COMMANDS = 8;

function kindOf({ node, owner, protocol, access, barrier }: Exposure): string {
  return `${node.id} ${owner} ${protocol} ${access} ${barrier?.fix}`;
}

function keyOf({ owner, host, protocol }: Exposure): string {
  return `${owner} ${host}/${protocol}`;
}

/** Joins the consecutive ports of one node and owner that have the same access. */
export function exposureRanges(all: readonly Exposure[]): readonly {
  readonly first: Exposure;
  readonly ports: string;
  readonly command: string | null;
}[] {
  const sorted = [...Map.groupBy(all, kindOf).values()].flat();
  const paired = sorted.map((each) => Object.assign({ container: each.host }, each));
  return portRanges(paired, kindOf).map(({ first, count }) => {
    const { host, protocol, barrier } = first;
    const range = rangeText(host, count);
    const isWithColon = barrier?.firewall === "ufw" || barrier?.firewall === "iptables";
    const command = barrier?.fix.replaceAll("PORT", isWithColon ? range.replace("-", ":") : range);
    return { first, ports: `${range}/${protocol}`, command: command ?? null };
  });
}

/** Names the ports, their nodes, and the commands that open them. */
function wordsOf(all: readonly Exposure[]): Record<"ports" | "nodes" | "opening", string> {
  const ranges = exposureRanges(all);
  const ports = [...new Set(ranges.map((each) => each.ports))];
  const commands = [...Map.groupBy(ranges, ({ first }) => first.node.name)].map(([node, own]) => {
    const distinct = [...new Set(own.map(({ command }) => command))];
    return { node, text: distinct.slice(0, MAX_COMMANDS).join(" && ") };
  });
  const steps = [...Map.groupBy(commands, ({ text }) => text)]
    .slice(0, MAX_COMMANDS)
    .map(
      ([text, own]) => `On ${someInWords(own.map(({ node }) => node))}, run \`${text}\` as root`,
    );
  return {
    ports: `${ports.length > 1 ? "ports" : "port"} ${someInWords(ports)}`,
    nodes: someInWords(commands.map(({ node }) => node)),
    opening: sentences(...steps),
  };
}

/** `all`: the ports of one service. */
export function* portDrafts(owner: string, all: readonly Exposure[]): Iterable<Draft> {
  const { closed, passes } = Object.groupBy(all, ({ access }) => access);
  if (closed !== undefined) {
    const { ports, nodes, opening } = wordsOf(closed);
    const instead = "If no other machine needs it, publish it on 127.0.0.1";
    const summary = `The firewall closes ${ports} of ${owner} on ${nodes}`;
    const cause = sentences(opening, instead);
    yield { code: "port-closed", severity: "warning", summary, cause, diagnosis: DIAGNOSIS };
  }
  const { kept, failed } = Object.groupBy(passes ?? [], ({ node }) =>
    node.firewall?.isObeyed === true ? "kept" : "failed",
  );
  if (passes === undefined) return;
  const { ports, nodes } = wordsOf(passes);
  const words = ["network", "filter", owner.split(".")[0] ?? owner];
  yield {
    code: "port-unfiltered",
    severity: failed === undefined ? "info" : "warning",
    summary: `The ${ports} of ${owner} ${ports.startsWith("ports") ? "pass" : "passes"} the firewall on ${nodes}`,
    cause: sentences(
      kept ? `Everybody reaches it as before, until you run \`orch ${words.join(" ")}\`` : null,
      failed
        ? `orch cannot apply the rules of ${wordsOf(failed).nodes}. The node's log says why`
        : null,
    ),
    remedy: kept ? advice("Make it obey the firewall", ...words) : null,
    diagnosis: DIAGNOSIS,
  };
}

export function portConditions(all: readonly Exposure[]): readonly Condition[] {
  return [...Map.groupBy(all, ({ owner }) => owner)].flatMap(([owner, own]) =>
    about("service", owner, portDrafts(owner, own)),
  );
}

/** A port that admits some sources is often meant so. So only its first deployment mentions it. */
export function limitedText(all: readonly Exposure[]): Pick<Draft, "summary" | "cause"> | null {
  const limited = all.filter(({ access }) => access === "limited");
  if (limited.length === 0) return null;
  const { ports, nodes, opening } = wordsOf(limited);
  const summary = `The firewall admits only some sources to ${ports} on ${nodes}`;
  return { summary, cause: sentences("Everybody else needs a rule", opening) };
}

/** `before`: the ports of a node that dies. `after`: those of the other nodes from then on. */
export function lostPorts(before: readonly Exposure[], after: readonly Exposure[]): Found[] {
  const others = Map.groupBy(after, keyOf);
  const lost = before.flatMap((port) => {
    const rest = others.get(keyOf(port)) ?? [];
    // One rule for a private network or a VPN makes all of a firewall's other ports `limited`.
    const isWorse = ({ access }: Exposure): boolean =>
      access === "closed" || (access === "limited" && ["open", "passes"].includes(port.access));
    return port.access !== "closed" && rest.every(isWorse) ? rest : [];
  });
  return [...Map.groupBy(lost, ({ owner }) => owner)].map(([owner, own]) => {
    const { ports, opening } = wordsOf(own);
    const whom = own.some(({ access }) => access === "limited") ? " to strangers" : "";
    const cause = sentences(`The firewalls of the other nodes close ${ports}${whom}`, opening);
    return { code: "port-closed", cause, services: [owner] };
  });
}
