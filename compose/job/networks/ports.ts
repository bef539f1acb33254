import {
  addressSchema,
  MAX_NARROW_PORTS,
  MAX_PORTS,
} from "../../../state/schemas/services/service.ts";
import type { PortSpec } from "../../../state/spec.ts";
import {
  asksForNothing,
  bad,
  type Field,
  isNothing,
  ok,
  type Parsed,
  parseWith,
  readChoice,
  readerOf,
  readParsed,
  readSection,
  readWord,
  refuse,
} from "../reading.ts";
import type { Reading } from "../../document/problem.ts";
import { PORT } from "../sections.ts";
import { describeTree, quote } from "../../document/tree.ts";

const FORM_HINT =
  'Write "80", "8080:80", "3000-3005:3000-3005", "127.0.0.1:8080:80" or "53:53/udp".';
const PROTOCOLS = ["tcp", "udp"] as const;
const MAX_PORT = 65_535;
/** As in Docker, this host port means a free one. */
const ANY_PORT = "0";

/** An entry that uses a host port. `siblings`: the entries of its service. */
interface Claim {
  readonly item: Field;
  readonly port: PortSpec;
  readonly siblings: readonly Field[];
}

/** The ports of the services that were read so far. */
export interface TakenPorts {
  /** The entries for each host port, such as `8080/tcp`. */
  readonly claims: Map<string, readonly Claim[]>;
  /** How many ports all entries stand for, with those that come twice. */
  count: number;
}

/** More would not fit into a log entry. A short file could stand for millions of ports. */
const MAX_JOB_PORTS = 100_000;
const WIDE_HINT = "Publish fewer, or use `network_mode: host`, which needs no published ports.";

/** Reads the ports of one service. Refuses a port that is published twice in the job. */
export function readPorts(
  reading: Reading,
  items: readonly Field[],
  { ports: taken, featureLevel }: { readonly ports: TakenPorts; readonly featureLevel: number },
): readonly PortSpec[] {
  const ports: PortSpec[] = [];
  // As in Compose, the same entry may come twice.
  const seen = new Set<string>();
  let unnumbered = 0;
  for (const item of items) {
    if (taken.count > MAX_JOB_PORTS) break;
    const ofItem = readPort(reading, item) ?? [];
    taken.count += ofItem.length;
    if (taken.count > MAX_JOB_PORTS)
      refuse(reading, item, `a job publishes at most ${String(MAX_JOB_PORTS)} ports`, WIDE_HINT);
    for (const { isWildcard, ...plain } of ofItem) {
      const port = isWildcard && featureLevel >= 5 ? { ...plain, isWildcard } : plain;
      const text = JSON.stringify(plain);
      if (seen.has(text)) continue;
      seen.add(text);
      if (ports.length >= MAX_PORTS) {
        const message = `a service publishes at most ${String(MAX_PORTS)} ports`;
        refuse(reading, item, message, WIDE_HINT);
        return ports;
      }
      if (port.host === null && ++unnumbered > MAX_NARROW_PORTS) {
        const message = `at most ${String(MAX_NARROW_PORTS)} ports can be without a fixed host port`;
        refuse(reading, item, message, 'Name the host ports, as in "5000-5999:5000-5999".');
        return ports;
      }
      // One message is enough for a whole range.
      if (port.host !== null && !claim(reading, { item, port, siblings: items }, taken)) break;
      ports.push(port);
    }
  }
  return ports;
}

/** Takes a host port for a service. Returns false if another entry of the file has it. */
function claim(reading: Reading, wanted: Claim, taken: TakenPorts): boolean {
  const key = `${String(wanted.port.host)}/${wanted.port.protocol}`;
  const earlier = taken.claims.get(key) ?? [];
  const holder = earlier.find((other) => !mayShare(wanted, other));
  if (holder !== undefined) {
    const hint = "Choose another host port, or leave it out to get a free one.";
    refuse(
      reading,
      wanted.item,
      `the host port ${key} is already used by ${holder.item.path}`,
      hint,
    );
    return false;
  }
  taken.claims.set(key, [...earlier, wanted]);
  return true;
}

/** One service may use a port on several addresses, and several services on different nodes. */
function mayShare({ port, siblings }: Claim, other: Claim): boolean {
  const { mode, address } = other.port;
  if (port.mode !== mode) return false;
  if (siblings !== other.siblings) return mode === "host";
  return port.address !== undefined && address !== undefined && port.address !== address;
}

function readPort(reading: Reading, item: Field): readonly PortSpec[] | null {
  if (item.tree.kind === "map") return readLongPort(reading, item);
  if (item.tree.kind === "list" || isNothing(item)) {
    return refuse(reading, item, `must be a port, not ${describeTree(item.tree)}`, FORM_HINT);
  }
  return readParsed(reading, item, parsePort);
}

/**
 * Parses the short form of Docker, `[[address:]host:]container[/protocol]`. If both ports are
 * ranges, they must have the same length. If only the host port is a range, its first free port is
 * used.
 */
function parsePort(text: string): Parsed<readonly PortSpec[]> {
  const [places = "", protocolText = "tcp", ...further] = text.split("/");
  const protocol = PROTOCOLS.find((candidate) => candidate === protocolText.toLowerCase());
  if (protocol === undefined || further.length > 0) {
    return bad(`${quote(text)} has an unsupported protocol`, "Valid values: tcp, udp.");
  }
  const match = /^(?:(?:\[([^\]]*)\]|([^:]*)):)?(?:([^:]*):)?([^:]+)$/.exec(places);
  // With one colon only, the part before it is the host port.
  const hasAddress = match?.[3] !== undefined;
  const address = parseAddress(hasAddress ? (match?.[1] ?? match?.[2] ?? "") : "");
  if (address.kind === "bad") return address;
  const hostText = (hasAddress ? match?.[3] : (match?.[1] ?? match?.[2])) ?? "";
  const container = parseRange(match?.[4] ?? "");
  const isFree = hostText === "" || hostText === ANY_PORT;
  const host = isFree ? null : parseRange(hostText);
  if (container === null || (!isFree && host === null)) {
    return bad(
      `${quote(text)} is not a port or a pair of ports from 1 to ${String(MAX_PORT)}`,
      FORM_HINT,
    );
  }
  return expand(text, container, host, { protocol, ...address.value });
}

type Range = NonNullable<PortSpec["hostRange"]>;

function expand(
  text: string,
  container: Range,
  host: Range | null,
  common: Pick<PortSpec, "protocol" | "address" | "isWildcard">,
): Parsed<readonly PortSpec[]> {
  const count = container.last - container.first + 1;
  if (count > MAX_PORTS)
    return bad(`${quote(text)} is more than ${String(MAX_PORTS)} ports`, WIDE_HINT);
  if (count === 1 && host !== null && host.first !== host.last)
    return ok([{ container: container.first, host: null, hostRange: host, ...common }]);
  if (host !== null && host.last - host.first + 1 !== count) {
    return bad(`the two ranges of ${quote(text)} have different lengths`, "");
  }
  return ok(
    Array.from({ length: count }, (_, offset) => ({
      container: container.first + offset,
      host: host === null ? null : host.first + offset,
      ...common,
    })),
  );
}

function parseAddress(text: string): Parsed<Pick<PortSpec, "address" | "isWildcard">> {
  if (text === "") return ok({});
  if (text === "0.0.0.0" || text === "::") return ok({ isWildcard: true });
  const checked = parseWith(addressSchema, text, "Write an IP address of the node.");
  return checked.kind === "bad" ? checked : ok({ address: text });
}

function parseRange(text: string): Range | null {
  const match = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text);
  if (match === null) return null;
  const first = Number(match[1]);
  const last = Number(match[2] ?? match[1]);
  return first >= 1 && last <= MAX_PORT && first <= last ? { first, last } : null;
}

function readLongPort(reading: Reading, item: Field): readonly PortSpec[] | null {
  const fields = readSection(reading, item, PORT);
  const at = readerOf(reading, fields);
  const mode = at("mode", (_, value) => readChoice(reading, value, ["host", "ingress"] as const));
  at("name", readWord);
  at("app_protocol", readWord);
  const protocol = fields.has("protocol")
    ? at("protocol", (_, value) => readChoice(reading, inLowerCase(value), PROTOCOLS))
    : "tcp";
  const target = fields.get("target");
  if (target === undefined)
    return refuse(reading, item, "a port needs a target", "Write `target: 80`.");
  const container = readParsed(reading, target, parseSinglePort);
  const address = at("host_ip", (_, value) => readParsed(reading, value, parseAddress));
  const published = fields.get("published");
  const isFree =
    published === undefined ||
    asksForNothing(published.tree) ||
    (published.tree.kind === "scalar" && published.tree.source === ANY_PORT);
  const host = isFree ? null : readParsed(reading, published, parseHostPorts);
  if (container === null || protocol === null || (!isFree && host === null)) return null;
  const common = { protocol, ...address, ...(mode === "host" ? { mode } : {}) };
  if (host === null || host.first === host.last)
    return [{ container, host: host?.first ?? null, ...common }];
  return [{ container, host: null, hostRange: host, ...common }];
}

function inLowerCase(field: Field): Field {
  const { tree } = field;
  if (tree.kind !== "scalar" || typeof tree.value !== "string") return field;
  return { ...field, tree: { ...tree, value: tree.value.toLowerCase() } };
}

function parseSinglePort(text: string): Parsed<number> {
  const range = parseRange(text);
  if (range === null || text.includes("-")) {
    return bad(
      `${quote(text)} is not a port from 1 to ${String(MAX_PORT)}`,
      "Write a single port. For a range, use the short form.",
    );
  }
  return ok(range.first);
}

function parseHostPorts(text: string): Parsed<Range> {
  const range = parseRange(text);
  return range === null
    ? bad(`${quote(text)} is not a port from 1 to ${String(MAX_PORT)}`, "Write 8080 or 8080-8090.")
    : ok(range);
}
