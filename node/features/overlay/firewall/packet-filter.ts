import { z } from "zod";

/*
 * Follows the first packet of a connection through the rules of iptables or nftables. ufw and
 * firewalld write such rules too. No I/O.
 */

/** A machine without /etc/protocols lists VRRP by this number. */
export const VRRP_NUMBER = 112;

/** An IPv4 packet from another machine. Its addresses are not known. */
export interface Packet {
  /** VRRP goes to a multicast group, and its `port` is 0. */
  readonly protocol: "tcp" | "udp" | "vrrp";
  readonly port: number;
  readonly device: string;
  /** The interface through which it is forwarded. Absent if it is for this machine. */
  readonly onward?: string;
}

interface Rule {
  /** Null if that depends on something unknown, such as the sender's address. */
  readonly matches: boolean | null;
  readonly action: "accept" | "drop" | "return" | "jump" | "goto";
  readonly target: string;
}

/** The rules of one table, as they apply to one packet. */
export interface Table {
  readonly chains: ReadonlyMap<string, readonly Rule[]>;
  /** The chains that the kernel calls for the packet. */
  readonly inputs: readonly { readonly name: string; readonly dropsRest: boolean }[];
}

export interface Drop {
  readonly input: string;
  /** The chain whose rule drops the packet. Null if it is the policy of `input`. */
  readonly chain: string | null;
  /** The chains that the packet has entered on its way. */
  readonly visited: readonly string[];
}

/**
 * Finds where a table drops its packet. `surely`: only if it does so for every sender. `possibly`:
 * also if it does so for some. `unnamed`: if it does so for a sender that no rule names.
 */
export function findDrop(table: Table, how: "surely" | "possibly" | "unnamed"): Drop | null {
  const visited: string[] = [];
  const walk = (chain: string): "accept" | "return" | { readonly chain: string } => {
    visited.push(chain);
    for (const { matches, action, target } of table.chains.get(chain) ?? []) {
      if (matches === false || (matches === null && how === "unnamed")) continue;
      const isCall = action === "jump" || action === "goto";
      const end = isCall ? walk(target) : action === "drop" ? { chain } : action;
      if (end === "return" && action === "jump") continue;
      if (matches === true || (typeof end === "object") === (how === "possibly")) return end;
    }
    return "return";
  };
  for (const { name, dropsRest } of table.inputs) {
    const end = walk(name);
    if (typeof end === "object") return { input: name, chain: end.chain, visited };
    if (end === "return" && dropsRest) return { input: name, chain: null, visited };
  }
  return null;
}

function all(results: readonly (boolean | null)[]): boolean | null {
  if (results.includes(false)) return false;
  return results.includes(null) ? null : true;
}

/** `pattern` may end with a wildcard. */
function isNamed(name: string, pattern: string): boolean {
  return /[+*]$/.test(pattern) ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
}

const TARGETS: ReadonlyMap<string, Rule["action"]> = new Map([
  ["ACCEPT", "accept"],
  ["DROP", "drop"],
  ["REJECT", "drop"],
  ["RETURN", "return"],
]);

/** Reads the output of `iptables -S`, for a packet that is not forwarded. */
export function iptablesTable(listing: string, packet: Packet): Table {
  const chains = new Map<string, Rule[]>();
  const lines = listing.replaceAll(/"(?:\\.|[^"\\\n])*"/g, "text");
  for (const [, chain = "", conditions = "", kind, target = ""] of lines.matchAll(
    /^-A (\S+)(.*?) -([jg]) (\S+)/gm,
  )) {
    const options = [...conditions.matchAll(/ (! )?(-\S+)(?: ([^-!\s]\S*))?/g)];
    const results = options.map(([, not, option = "", value = ""]) => {
      const result = iptablesMatch(option, value.split(","), packet);
      return result === null ? null : result === (not === undefined);
    });
    // A target such as LOG counts as an empty chain.
    const action = TARGETS.get(target) ?? (kind === "g" ? "goto" : "jump");
    const rules = chains.get(chain) ?? [];
    rules.push({ matches: all(results), action, target });
    chains.set(chain, rules);
  }
  return { chains, inputs: [{ name: "INPUT", dropsRest: /^-P INPUT DROP$/m.test(listing) }] };
}

function iptablesMatch(option: string, values: string[], packet: Packet): boolean | null {
  if (option === "-m" || option === "--comment") return true;
  const isVrrp = packet.protocol === "vrrp";
  if (option === "-p")
    return values.includes(packet.protocol) || (isVrrp && values.includes(`${VRRP_NUMBER}`));
  if (option === "-i") return values.some((value) => isNamed(packet.device, value));
  if (option === "--ctstate" || option === "--state") return values.includes("NEW");
  if (option === "--dst-type") return values.includes(isVrrp ? "MULTICAST" : "LOCAL");
  if (!/^--[ds]ports?$/.test(option)) return null;
  return values.some((value) => {
    const [first = 0, last = first] = value.split(":").map(Number);
    return first <= packet.port && packet.port <= last;
  });
}

const record = z.record(z.string(), z.unknown());
const nftChain = z.object({
  name: z.string(),
  hook: z.string().optional(),
  policy: z.string().optional(),
});
const nftListing = z.object({
  nftables: z.array(
    z.object({
      chain: nftChain.optional(),
      rule: z.object({ chain: z.string(), expr: z.array(record) }).optional(),
      set: z.object({ name: z.string(), elem: z.array(z.unknown()).default([]) }).optional(),
    }),
  ),
});

/** The elements of each named set, by `@name`. */
type Sets = ReadonlyMap<string, readonly unknown[]>;

/** Reads the output of `nft --json list table`. Throws if it has another form. */
export function nftTable(json: string, packet: Packet): Table {
  const items = nftListing.parse(JSON.parse(json)).nftables;
  const sets = new Map(items.flatMap(({ set }) => (set ? [[`@${set.name}`, set.elem]] : [])));
  const byChain = Map.groupBy(
    items.flatMap(({ rule }) => rule ?? []),
    ({ chain }) => chain,
  );
  return {
    chains: new Map(
      [...byChain].map(([name, rules]) => [
        name,
        rules.flatMap(({ expr }) => nftRules(expr, packet, sets)),
      ]),
    ),
    inputs: items.flatMap(({ chain }) =>
      chain?.hook === (packet.onward === undefined ? "input" : "forward")
        ? { name: chain.name, dropsRest: chain.policy === "drop" }
        : [],
    ),
  };
}

function field(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
}

/** A map of verdicts becomes one rule for each of its elements. */
function nftRules(statements: readonly object[], packet: Packet, sets: Sets): Rule[] {
  const test = (left: unknown, right: unknown, op: unknown): boolean | null => {
    const value = nftValue(left, packet);
    if (value === false || value === null) return value;
    if (op !== "==" && op !== "!=" && op !== "in") return null;
    return contains(right, value, sets) === (op !== "!=");
  };
  const results = statements.map((statement) => {
    const match = field(statement, "match");
    if (match === undefined) return "limit" in statement || "xt" in statement ? null : true;
    return test(field(match, "left"), field(match, "right"), field(match, "op"));
  });
  const last = statements.at(-1);
  const vmap = field(last, "vmap");
  if (vmap === undefined) return nftVerdict(last, all(results));
  const elements = field(field(vmap, "data"), "set");
  // The elements of a named map are not read, so it may accept anything.
  if (!Array.isArray(elements)) return nftVerdict({ accept: null }, all([...results, null]));
  return elements.flatMap(([key, verdict]) =>
    nftVerdict(verdict, all([...results, test(field(vmap, "key"), key, "==")])),
  );
}

function nftVerdict(statement: unknown, matches: boolean | null): Rule[] {
  const action = (["accept", "drop", "reject", "return", "jump", "goto"] as const).find(
    (name) => field(statement, name) !== undefined,
  );
  if (action === undefined) return [];
  const target = String(field(field(statement, action), "target"));
  return [{ matches, action: action === "reject" ? "drop" : action, target }];
}

/** The packet's value for an expression. False if it has no such header, and null if unknown. */
function nftValue(
  left: unknown,
  { protocol, port, device, onward = "" }: Packet,
): string | number | false | null {
  const payload = field(left, "payload");
  const header = field(payload, "protocol");
  if (header === "ip") return field(payload, "field") === "protocol" ? protocol : null;
  if (header === protocol || header === "th")
    return String(field(payload, "field")).endsWith("port") ? port : null;
  if (header !== undefined) return false;
  const known = new Map<unknown, string>([
    ["iifname", device],
    ["iif", device],
    ["oifname", onward],
    ["oif", onward],
    ["l4proto", protocol],
    ["nfproto", "ipv4"],
    ["protocol", "ip"],
    ["pkttype", protocol === "vrrp" ? "multicast" : "host"],
    ["state", "new"],
    ["status", "none"],
  ]);
  return known.get(field(field(left, "meta") ?? field(left, "ct"), "key")) ?? null;
}

function contains(right: unknown, value: string | number, sets: Sets): boolean {
  const elements = typeof right === "string" ? sets.get(right) : (field(right, "set") ?? right);
  if (Array.isArray(elements)) return elements.some((each) => contains(each, value, sets));
  const commented = field(field(right, "elem"), "val");
  if (commented !== undefined) return contains(commented, value, sets);
  const range = field(right, "range");
  if (Array.isArray(range)) return range[0] <= value && value <= range[1];
  if (value === "vrrp" && right === VRRP_NUMBER) return true;
  return typeof right === "string" ? isNamed(String(value), right) : right === value;
}
