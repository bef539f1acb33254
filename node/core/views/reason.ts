import { unreachable } from "../../../lib/assert.ts";
import type { Millis } from "../../../lib/millis.ts";
import { listInWords } from "../../../lib/words.ts";
import type { Exclusion, Reason } from "../../../state/tasks/reason.ts";
import { type ClusterDate, dateOf, dateOrNull } from "./date.ts";
import type { ReasonView } from "../../../contract/reason.ts";
import { freeingText, tiesInWords } from "../../../state/data/ties.ts";

/**
 * `forget` has the arguments of the command that gives up the data of the task's own slot. `rescue`
 * names a better way, if there is one. With neither, as in an event, nobody has looked for copies.
 */
type Advised = Reason & { readonly forget?: readonly string[]; readonly rescue?: string };
export type AdvisedMessage = string | Advised;

/**
 * Turns the scheduler's reasons into text. No other file does this, so a translation has to replace
 * only this one.
 */
export function messageText(message: AdvisedMessage, source: ClusterDate): string {
  return typeof message === "string" ? message : sentence(message, source);
}

/** The reason as the API shows it. Null if the message is plain text. */
export function reasonView(message: AdvisedMessage, source: ClusterDate): ReasonView | null {
  if (typeof message === "string") return null;
  if (message.code === "mass-failure-hold") {
    const { untilMs, ...reason } = message;
    return { ...reason, until: dateOf(untilMs, source) };
  }
  if (message.code === "replacement-delay") {
    const { untilMs, ...reason } = message;
    return { ...reason, until: dateOrNull(untilMs, source) };
  }
  const { forget: _forget, rescue: _rescue, ...reason } = message;
  return reason;
}

function sentence(reason: Advised, source: ClusterDate): string {
  switch (reason.code) {
    case "no-node-fits":
      return reason.nodeName !== undefined
        ? `its node ${reason.nodeName} ${reason.excluded.map(causeOf).join()}`
        : noNodeFits(reason.nodes, reason.excluded);
    case "mass-failure-hold":
      return `held back until ${clockTime(reason.untilMs, source)}: ${reason.down} of ${reason.nodes} nodes went down within a minute; \`orch cluster release\` places it now`;
    case "replacement-delay":
      return replacementDelay(reason, source);
    case "data-elsewhere":
    case "data-ambiguous":
    case "data-held":
    case "data-outdated":
    case "data-missing":
    case "data-apart":
      return dataText(reason);
    case "tied":
      return `tied by ${tiesInWords(reason.ties)} to ${reason.nodeName}, which ${causeOf(reason.exclusion)}; ${freeingText(reason.ties)}`;
    case "waits-for":
      return waitsFor(reason);
    case "released":
      return reason.isLate
        ? "starts although a service that it depends on is not ready, because it has waited for a minute"
        : "starts, because the services that it depends on are ready";
    case "placed":
      return reason.previous === null
        ? `placed on ${reason.nodeName}`
        : `placed on ${reason.nodeName} in place of ${reason.previous}`;
    case "moves":
      return moveText(reason);
    case "node-emptied":
      return `told to stop: it could not move, and ${reason.nodeName} must become empty`;
    case "replace-after":
      return `held back for up to ${reason.afterMs / 1000} s, because ${reason.nodeName} may return (replace_after)`;
    case "preempted":
      return `preempted: ${reason.by} has a higher priority and needs its room`;
    case "claims":
      return `gets room on ${reason.nodeName} when ${reason.waitsFor === "batch" ? "batch tasks" : "tasks with a lower priority"} have ended there`;
    case "engine-lost":
      return `given up: the Docker engine of ${reason.nodeName} has stopped answering`;
    case "node-lost":
      return `given up: its node ${reason.nodeName} is down`;
    case "failing":
      return `told to stop: it fails again and again on ${reason.nodeName}, so another node runs it`;
    case "outdated":
      return `told to stop: version ${reason.version} of its job replaces it`;
    case "trial-ended":
      return "told to stop: it no longer replaces the task of its slot";
    case "primary-changed":
      return `told to stop: it uses the container of ${reason.service}, which has started again`;
    case "scaled-down":
      return `told to stop: its service was scaled down to ${reason.replicas}`;
    case "overdue":
      return "told to stop: its deadline has passed";
    case "run-ended":
      return "told to stop: its run was replaced or stopped";
    case "node-excluded":
      return "told to stop: its node is drained, or no longer matches its global service";
    case "service-stopped":
      return "told to stop: its service was stopped";
    case "service-removed":
      return `told to stop: version ${reason.version} of its job no longer has its service`;
    default:
      return unreachable(reason);
  }
}

function dataText(reason: Extract<Advised, { readonly code: `data-${string}` }>): string {
  switch (reason.code) {
    case "data-elsewhere":
      return dataElsewhere(reason);
    case "data-ambiguous":
      return `a volume ${reason.volume} exists on ${listInWords(reason.nodeNames)}; choose the node with the right data with a constraint (\`node.hostname == NAME\`), or remove the other volumes`;
    case "data-held":
      return `waits until the right data is in its volume ${reason.volume}`;
    case "data-outdated":
      return `${reason.nodeName} has outdated data in ${reason.volume}. To start empty there, run \`orch volume prune ${reason.volume}\``;
    case "data-missing":
      return `its volume ${reason.volume} is no longer on ${reason.nodeName}; ${wayOut(reason, "put it back there")}`;
    case "data-apart":
      return `its volume ${reason.volume} is on ${reason.nodeName}, but its volume ${reason.otherVolume} is on ${reason.otherNodeName}; \`orch volume move\` brings them together, and \`orch volume forget\` gives up one of them`;
    default:
      return unreachable(reason);
  }
}

const MOVE_CAUSES = {
  drain: "which is drained",
  leave: "which leaves the cluster",
  mismatch: "which no longer meets its constraints",
  rebalance: "because another node is emptier",
  degraded: "which is degraded",
  shutdown: "whose machine shuts down",
} as const;

function moveText({ cause, nodeName }: Extract<Reason, { code: "moves" }>): string {
  if (cause === "sick") return "is replaced, because it fails its visitors";
  return `moves away from ${nodeName}, ${MOVE_CAUSES[cause]}`;
}

const CONDITIONS = {
  started: "to start",
  healthy: "to be healthy",
  completed: "to complete",
} as const;

function waitsFor({
  service,
  condition,
  trouble,
}: Extract<Reason, { readonly code: "waits-for" }>): string {
  const wait = `waits for ${service} ${CONDITIONS[condition]}`;
  return trouble === "" ? wait : `${wait}, but ${trouble}`;
}

function replacementDelay(
  { untilMs, task, nodeName }: Extract<Reason, { readonly code: "replacement-delay" }>,
  source: ClusterDate,
): string {
  const name = nodeName ?? "a node that was removed";
  return untilMs === null
    ? `held back because ${task} may still run on ${name}, which is down or has no Docker engine now; bring it back, or switch its machine off and run \`orch node rm ${name}\``
    : `held back until ${clockTime(untilMs, source)}, because ${task} may run until then on ${name} (partition: at-most-one)`;
}

/** Whether a node that is excluded for this cause may never return. Null: it was removed. */
export function mayBeLost(exclusion: Exclusion | null): boolean {
  return exclusion === null || exclusion.filter === "down" || exclusion.filter === "leaving";
}

/** Giving the data up comes last, and only if the cluster is known to have no other. */
function wayOut({ rescue, forget }: Advised, first: string): string {
  if (rescue !== undefined) return rescue;
  if (forget === undefined) return `${first}, or see \`orch status\` for other ways`;
  return `${first}, or, only if the data is gone for good, run \`orch ${forget.join(" ")}\``;
}

function dataElsewhere(reason: Extract<Advised, { readonly code: "data-elsewhere" }>): string {
  const { volume, nodeName, exclusion, rescue, forget } = reason;
  // A reinstalled machine has the name of the node that it replaced.
  if (exclusion === null) {
    const place = `its volume ${volume} is on the former node ${nodeName}, which is no longer a member`;
    const then = forget
      ? "; the task then starts on a member that has a volume of this name, or else with an empty one"
      : "";
    return `${place}; ${wayOut(reason, "let that machine join again")}${then}`;
  }
  const place = `its volume ${volume} is on ${nodeName}, which ${causeOf(exclusion)}`;
  if (rescue === undefined && !mayBeLost(exclusion)) return place;
  return `${place}; ${wayOut(reason, "wait for that node")}`;
}

function noNodeFits(nodes: number, excluded: readonly Exclusion[]): string {
  if (nodes === 0) return "no node fits: the cluster has no nodes";
  const causes = excluded.map((exclusion) => `${exclusion.nodes} ${causeOf(exclusion)}`);
  return `no node fits: ${nodes} ${nodes === 1 ? "node" : "nodes"}, ${causes.join(", ")}`;
}

const RESOURCES = {
  cpuMilli: { name: "CPU", unit: "milli-CPU" },
  memoryMib: { name: "memory", unit: "MiB" },
  diskMib: { name: "disk space", unit: "MiB" },
} as const;

/** The text after the number of nodes, such as "are down" in "2 are down". */
export function causeOf(exclusion: Exclusion): string {
  const one = exclusion.nodes === 1;
  switch (exclusion.filter) {
    case "down":
      return one ? "is down" : "are down";
    case "leaving":
      return one ? "is leaving" : "are leaving";
    case "cordoned":
    case "draining":
      return `${one ? "is" : "are"} ${exclusion.filter}`;
    case "takes-no-tasks":
      return one ? "takes no tasks" : "take no tasks";
    case "driver":
      return `${one ? "lacks" : "lack"} the ${exclusion.driver} driver`;
    case "constraint":
      if (exclusion.constraint === "node.role==manager")
        return `${one ? "is a worker" : "are workers"} (see \`x-orch.workers\` and \`node.role\`)`;
      return `${one ? "does" : "do"} not match ${exclusion.constraint}`;
    case "resource": {
      const { name, unit } = RESOURCES[exclusion.resource];
      return `${one ? "lacks" : "lack"} ${name} (${exclusion.needed} ${unit} needed, at most ${exclusion.bestFree} ${unit} free)`;
    }
    case "claimed":
      return `${one ? "holds its" : "hold their"} free room for another waiting task`;
    case "device":
      return `${one ? "lacks" : "lack"} devices (needs ${exclusion.needed}; see --gpus and --generic-resource of a node)`;
    case "free-device":
      return `${one ? "has" : "have"} too few free devices (needs ${exclusion.needed})`;
    case "host-port":
      return `${one ? "already uses" : "already use"} host port ${exclusion.port}/${exclusion.protocol}`;
    case "max-replicas":
      return `${one ? "has" : "have"} reached max_replicas_per_node`;
    case "other-replica":
      return `${one ? "has" : "have"} the data of another replica`;
    case "primary":
      return `${one ? "lacks" : "lack"} a service whose container it uses`;
    case "disk-pressure":
      return `${one ? "has" : "have"} disk pressure (too little free space or inodes)`;
    case "overlay":
      return `${one ? "has" : "have"} no overlay (\`orch node inspect\` says why)`;
    case "addresses":
      return `${one ? "has" : "have"} no container address left`;
    case "network":
      return `${one ? "lacks" : "lack"} the other services of its network with \`ipam\``;
    case "port-range":
      return one ? "has no free port left in its range" : "have no free port left in their range";
    default:
      return unreachable(exclusion);
  }
}

/** The time of day in UTC, to the second. */
export function clockTime(timeMs: Millis, source: ClusterDate): string {
  return `${dateOf(timeMs, source).slice(11, 19)}Z`;
}
