import { type PortRange, portRanges, rangeText } from "../../lib/net/port-ranges.ts";
import type { TaskView } from "../../contract/tasks.ts";

/** How published ports appear in tables, and as URLs. */

type TaskPort = TaskView["ports"][number];
type ShownPort = Omit<TaskPort, "mode">;

/** A cell shows this many ports or ranges. `--json` has all. */
const MAX_SHOWN = 8;

/** Lists ports for a table. `*` as the address stands for every node. */
export function portsText(ports: readonly ShownPort[]): string {
  const ranges = rangesOf(ports);
  const texts = ranges.slice(0, MAX_SHOWN).map(({ first, count }) => {
    const { address, host, container, protocol } = first;
    const ends = `${bracketed(address)}:${rangeText(host, count)}->${rangeText(container, count)}`;
    return protocol === "tcp" ? ends : `${ends}/${protocol}`;
  });
  const more = ranges.slice(MAX_SHOWN).reduce((sum, { count }) => sum + count, 0);
  return [...texts, ...(more === 0 ? [] : [`and ${more} more`])].join(", ") || "-";
}

function rangesOf<Port extends ShownPort>(ports: readonly Port[]): readonly PortRange<Port>[] {
  const kindOf = ({ address, protocol }: Port): string => `${address} ${protocol}`;
  // A list may alternate between TCP and UDP.
  return portRanges([...Map.groupBy(ports, kindOf).values()].flat(), kindOf);
}

function bracketed(address: string): string {
  return address.includes(":") ? `[${address}]` : address;
}

/** The ports of mail, databases, queues and other servers that a browser cannot talk to. */
const OTHER_PORTS: ReadonlySet<number> = new Set([
  21, 22, 23, 25, 53, 110, 139, 143, 389, 445, 465, 587, 636, 853, 993, 995, 1433, 1521, 1883, 2049,
  2181, 3306, 3389, 3478, 4222, 5060, 5432, 5671, 5672, 5900, 6379, 6432, 7687, 8883, 9042, 9092,
  11_211, 25_565, 26_257, 26_379, 27_017,
]);
/** Such servers on any port. */
const OTHER_IMAGES =
  /(?:^|\/)(?:redis|valkey|memcached|postgres|postgresql|postgis|mysql|mariadb|mongo|mongodb|kafka)(?:[:@][^/]*)?$/;

/** A file does not say what a port speaks. Most published ports speak HTTP. */
function schemeOf({ image }: TaskView, { first, count }: PortRange<TaskPort>): string {
  if (count > 1 || OTHER_PORTS.has(first.container) || OTHER_IMAGES.test(image ?? "")) return "tcp";
  return [443, 8443, 9443].includes(first.container) ? "https" : "http";
}

/** Returns the URLs of the published TCP ports of running tasks. */
export function taskUrls(
  tasks: readonly TaskView[],
): { readonly url: string; readonly task: TaskView; readonly port: TaskPort }[] {
  return tasks
    .filter((task) => task.state === "running")
    .flatMap((task) =>
      rangesOf(task.ports.filter(({ protocol }) => protocol === "tcp")).map((range) => {
        const { first: port, count } = range;
        const scheme = schemeOf(task, range);
        const place = `${bracketed(port.address)}:${rangeText(port.host, count)}`;
        return { url: `${scheme}://${place}${scheme === "tcp" ? "" : "/"}`, task, port };
      }),
    );
}

/**
 * The URLs that `orch run` prints. A port that every node answers is named only once. `outside` has
 * the public address for each private one that has one. Workers need not answer such a port.
 */
export function urlLines(
  tasks: readonly TaskView[],
  outside: (task: TaskView, address: string) => string | null = () => null,
  hasWorkers = false,
): readonly string[] {
  const lines = new Map<string, string>();
  for (const { url, task, port } of taskUrls(tasks)) {
    const isIngress = port.mode === "ingress";
    const who = isIngress
      ? `${task.job}.${task.service} on every ${hasWorkers ? "full member" : "node"}`
      : `${task.slot} on ${task.nodeName ?? "-"}`;
    const key = `${who} ${isIngress ? port.host : url}`;
    lines.set(key, `${url}  ${who}`);
    const address = outside(task, port.address);
    if (address === null) continue;
    const publicUrl = url.replace(bracketed(port.address), bracketed(address));
    lines.set(`${key} outside`, `${publicUrl}  ${who}, if this port is open to the outside`);
  }
  return [...lines.values()];
}
