import { createHash } from "node:crypto";
import { z } from "zod";
import { portRanges } from "../../../../lib/net/port-ranges.ts";
import type { HostPort } from "../../../../state/overlay/rows.ts";
import { kernelNames } from "../site.ts";
import type { Listing } from "./listings.ts";

/*
 * A translated packet is forwarded, and so never meets a firewall's rules for input. A copy of
 * these rules therefore judges it before any translation. The name of a copy has a digest of its
 * content, so the names in the kernel show what is out of date. No I/O. See decision 0145.
 */

/** This is after the connection table, and before the translations of orch and Docker. */
const PRIORITY = -110;

/** The beginning of the names of a node's copies in nftables, and of those in iptables. */
export function copyPrefixes(tag: string): Readonly<Record<"nft" | "iptables", string>> {
  return { nft: `${kernelNames(tag).table}_input_`, iptables: `orch-${tag}-` };
}

function digestOf(...parts: readonly unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex").slice(0, 8);
}

function rangesOf(ports: readonly HostPort[]): (readonly [protocol: string, number, number])[] {
  const sorted = ports
    .map(({ host, protocol }) => ({ host, container: host, protocol }))
    .toSorted((a, b) => a.protocol.localeCompare(b.protocol) || a.host - b.host);
  return portRanges(sorted, ({ protocol }) => protocol).map(
    ({ first: { host, protocol }, count }) => [protocol, host, host + count - 1] as const,
  );
}

function reachable(
  roots: readonly string[],
  calls: (chain: string) => readonly string[],
): string[] {
  const found = new Set(roots);
  // A set also visits what is added during the loop.
  for (const chain of found) for (const target of calls(chain)) found.add(target);
  return [...found];
}

/**
 * Returns the commands that replace the copy in the table mangle, or none if that is up to date.
 * `filter` and `mangle` are the output of `iptables -S`.
 */
export function iptablesCopy(
  tag: string,
  filter: string | null,
  ports: readonly HostPort[],
  mangle: string,
): readonly string[] {
  const prefix = copyPrefixes(tag).iptables;
  const name = `${prefix}${digestOf(filter, rangesOf(ports))}`;
  const wanted = filter === null || ports.length === 0 ? [] : iptablesChains(name, filter, ports);
  const lines = mangle.split("\n");
  const jumps = lines.filter((line) => line.startsWith(`-A PREROUTING -j ${prefix}`));
  if (wanted.length > 0 && jumps.join() === wanted.at(-1)) return [];
  const old = lines.flatMap((line) => (line.startsWith(`-N ${prefix}`) ? line.slice(3) : []));
  return [
    ...jumps.map((line) => line.replace("-A", "-D")),
    ...old.map((chain) => `-F ${chain}`),
    ...old.flatMap((chain) => (wanted.includes(`-N ${chain}`) ? [] : `-X ${chain}`)),
    ...wanted.filter((line) => !old.some((chain) => line === `-N ${chain}`)),
  ];
}

function iptablesChains(name: string, filter: string, ports: readonly HostPort[]): string[] {
  const own = new Set(filter.match(/(?<=^-N )\S+/gm));
  const rules = Map.groupBy(
    // A quoted comment may contain anything. The rule that counts for `ufw limit` has no target.
    filter.matchAll(/^-A (\S+)((?:"(?:\\.|[^"\\\n])*"|[^"\n])*?)(?: -([jg]) (\S+)(.*))?$/gm),
    ([, chain]) => chain,
  );
  const chains = reachable(["INPUT"], (chain) =>
    (rules.get(chain) ?? []).flatMap(([, , , , target = ""]) => (own.has(target) ? target : [])),
  );
  const copyOf = (chain: string): string => `${name}-${chains.indexOf(chain)}`;
  const copies = chains.flatMap((chain) =>
    (rules.get(chain) ?? []).map(([, , matches, kind, target = "", options]) => {
      if (kind === undefined) return `-A ${copyOf(chain)}${matches}`;
      // Only the table filter can reject.
      const end =
        target === "REJECT" ? "DROP" : `${own.has(target) ? copyOf(target) : target}${options}`;
      return `-A ${copyOf(chain)}${matches} -${kind} ${end}`;
    }),
  );
  const skipped = [
    "-i lo",
    "-i orch+",
    "-m conntrack ! --ctstate NEW",
    "-m addrtype ! --dst-type LOCAL",
  ];
  return [
    ...[name, `${name}-in`, ...chains.map(copyOf)].map((chain) => `-N ${chain}`),
    ...copies,
    `-A ${name}-in -j ${copyOf("INPUT")}`,
    ...(/^-P INPUT DROP$/m.test(filter) ? [`-A ${name}-in -j DROP`] : []),
    ...skipped.map((each) => `-A ${name} ${each} -j RETURN`),
    ...rangesOf(ports).map(
      ([protocol, first, last]) =>
        `-A ${name} -p ${protocol} --dport ${first}:${last} -g ${name}-in`,
    ),
    `-A PREROUTING -j ${name}`,
  ];
}

const named = z.looseObject({ name: z.string() });
const itemsSchema = z.object({
  nftables: z.array(
    z.object({
      chain: named
        .extend({ hook: z.string().optional(), policy: z.string().optional() })
        .optional(),
      rule: z.object({ chain: z.string(), expr: z.array(z.looseObject({})) }).optional(),
      set: named.optional(),
      map: named.optional(),
      counter: named.optional(),
      limit: named.optional(),
      quota: named.optional(),
    }),
  ),
});

/** Returns the copy of a table of nftables: `FAMILY NAME`, and the commands that make it. */
export function nftCopy(
  tag: string,
  family: string,
  { text }: Pick<Listing, "text">,
  ports: readonly HostPort[],
): { readonly table: string; readonly commands: readonly object[] } {
  const items = itemsSchema.parse(JSON.parse(text)).nftables;
  const inputs = items.flatMap(({ chain }) => (chain?.hook === "input" ? chain : []));
  const rules = Map.groupBy(
    items.flatMap(({ rule }) => rule ?? []),
    ({ chain }) => chain,
  );
  const objects = items.flatMap(({ chain: _chain, rule: _rule, ...rest }) => Object.entries(rest));
  const chains = reachable([...inputs.map(({ name }) => name), ...targetsIn(objects)], (chain) =>
    targetsIn(rules.get(chain)),
  );
  const table = `${copyPrefixes(tag).nft}${digestOf(text, rangesOf(ports))}`;
  const add = (kind: string, fields: object = {}): object => ({
    add: { [kind]: { ...fields, family, table, handle: undefined } },
  });
  const copies = chains.flatMap((chain) =>
    (rules.get(chain) ?? []).flatMap(({ expr }) => {
      // Helpers are objects of the original table, and older kernels reject only later.
      if (expr.some((each) => "ct helper" in each)) return [];
      return add("rule", {
        chain,
        expr: expr.map((each) => ("reject" in each ? { drop: null } : each)),
      });
    }),
  );
  const hooks = inputs.flatMap(({ name, policy }) => {
    const chain = `orch_before_${name}`;
    return [
      add("chain", { name: chain, type: "filter", hook: "prerouting", prio: PRIORITY }),
      ...[
        [...judged(ports), { jump: { target: name } }],
        [...judged(ports), { [policy ?? "accept"]: null }],
      ].map((expr) => add("rule", { chain, expr })),
    ];
  });
  const commands = [
    { add: { table: { family, name: table } } },
    ...chains.map((name) => add("chain", { name })),
    ...objects.map(([kind, fields]) => add(kind, fields)),
    ...copies,
    ...hooks,
  ];
  return { table: `${family} ${table}`, commands };
}

function targetsIn(part: unknown): readonly string[] {
  return JSON.stringify(part ?? []).match(/(?<="target":")[^"]+/g) ?? [];
}

function match(left: object, op: string, right: unknown): object {
  return { match: { left, op, right } };
}

/** Matches a new connection from another machine to one of these ports. */
function judged(ports: readonly HostPort[]): readonly object[] {
  const port = [{ meta: { key: "l4proto" } }, { payload: { protocol: "th", field: "dport" } }];
  const set = ports.map(({ protocol, host }) => ({ concat: [protocol, host] }));
  return [
    match({ ct: { key: "state" } }, "in", "new"),
    ...["lo", "orch*"].map((name) => match({ meta: { key: "iifname" } }, "!=", name)),
    match({ concat: port }, "==", { set }),
    match({ fib: { result: "type", flags: ["daddr"] } }, "==", "local"),
  ];
}
