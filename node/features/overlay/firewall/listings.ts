import { z } from "zod";
import { shellLine } from "../../../../lib/shell.ts";
import { readKernel, run as runOnMachine } from "../command.ts";
import { type Drop, type Packet, VRRP_NUMBER } from "./packet-filter.ts";

/* The machine's own firewalls: their rules, and the commands that open them. */

/** The rules of one table, as its program lists them. `table` is null for iptables. */
export interface Listing {
  readonly table: { readonly family: string; readonly name: string } | null;
  readonly text: string;
}

/** The port may be a word to replace. `group` is the address to which VRRP is sent. */
interface Wanted {
  readonly protocol: Packet["protocol"];
  readonly port: number | string;
  readonly group?: string;
}

export const KEEP_NFT =
  "To keep this after a reboot, add it to the file from which the table is loaded.";

const chainSchema = z.object({
  family: z.string(),
  table: z.string(),
  name: z.string(),
  hook: z.string().optional(),
});
const chainsSchema = z.object({ nftables: z.array(z.object({ chain: chainSchema.optional() })) });

/**
 * Reads the tables that filter packets, of those in nftables only the wanted. This needs root. A
 * program that fails has no rules, unless it has listed some of `known`. Then this throws.
 */
export async function readListings(
  isWanted: (table: string) => boolean = () => true,
  known: readonly Listing[] = [],
  run: typeof runOnMachine = runOnMachine,
): Promise<Listing[]> {
  const [iptables, chains] = await Promise.all([
    readKernel(() => run("iptables", ["-w", "-S"])),
    readKernel(() => run("nft", ["--json", "list", "chains"])),
  ]);
  for (const { table } of known)
    if ((table === null ? iptables : chains) === null)
      throw new Error(`${table === null ? "iptables" : "nft"} does not list its rules`);
  const tables = new Map<string, NonNullable<Listing["table"]>>();
  for (const { chain } of chainsSchema.parse(JSON.parse(chains ?? '{"nftables":[]}')).nftables) {
    if (chain?.hook !== "input" && chain?.hook !== "forward") continue;
    const { family, table: name } = chain;
    const isOfIptables = iptables !== null && family === "ip" && /^[A-Z]+$/.test(chain.name);
    if (
      ["ip", "inet"].includes(family) &&
      !isOfIptables &&
      !name.startsWith("orch_") &&
      isWanted(name)
    )
      tables.set(`${family} ${name}`, { family, name });
  }
  const listed = [...tables.values()].map(async (table) => ({
    table,
    text: await run("nft", ["--json", "--stateless", "list", "table", table.family, table.name]),
  }));
  return [{ table: null, text: iptables ?? "" }, ...(await Promise.all(listed))];
}

/** How each firewall names such packets. */
function spellingsOf({
  protocol,
  port,
  group,
}: Wanted): Record<"firewalld" | "ufw" | "iptables" | "nft", string> {
  if (protocol === "vrrp")
    return {
      firewalld: "--add-protocol=vrrp",
      ufw: `to ${group}`,
      iptables: `-p ${VRRP_NUMBER}`,
      nft: `meta l4proto ${VRRP_NUMBER}`,
    };
  return {
    firewalld: `--add-port=${port}/${protocol}`,
    ufw: `${port}/${protocol}`,
    iptables: `-p ${protocol} --dport ${port}`,
    nft: `${protocol} dport ${port}`,
  };
}

/** Names the firewall that drops such packets, and the command that lets them pass. */
export function opening(
  { table }: Listing,
  { input, chain, visited }: Drop,
  wanted: Wanted,
): Record<"firewall" | "fix" | "hint", string> {
  const { firewalld, ufw, iptables, nft } = spellingsOf(wanted);
  const zone = visited
    .flatMap((name) => /^(?:filter_)?IN_(?!policy_)(.+)_allow$/.exec(name)?.[1] ?? [])
    .at(-1);
  if (table?.name === "firewalld" || zone !== undefined) {
    const add = `firewall-cmd${zone === undefined ? "" : ` --zone=${shellLine([zone])}`} ${firewalld}`;
    return { firewall: "firewalld", fix: `${add} && ${add} --permanent`, hint: "" };
  }
  if (visited.includes("ufw-user-input") && (chain === null || chain.startsWith("ufw-"))) {
    // Only `prepend` comes before other denials, but it skips a port that has any rule. `allow`
    // replaces such a rule, so that `delete` finds it.
    const verbs = [
      "allow",
      ...(chain === "ufw-user-input" ? ["delete allow", "prepend allow"] : []),
    ];
    const fix = verbs.map((verb) => `ufw ${verb} ${ufw}`).join(" && ");
    return { firewall: "ufw", fix, hint: "" };
  }
  if (table === null) {
    const fix = `iptables -I INPUT ${iptables} -j ACCEPT`;
    return { firewall: "iptables", fix, hint: "To keep this after a reboot, use `iptables-save`." };
  }
  const place = shellLine([table.family, table.name, input]);
  return {
    firewall: `nftables (table ${table.name})`,
    fix: `nft insert rule ${place} ${nft} accept`,
    hint: KEEP_NFT,
  };
}
