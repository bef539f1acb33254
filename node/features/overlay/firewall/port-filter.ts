import { networkInterfaces } from "node:os";
import { messageOf } from "../../../../lib/errors.ts";
import { same } from "../../../../state/equal.ts";
import type { FirewallFacts, HostPort } from "../../../../state/overlay/rows.ts";
import { MAX_BARRIERS } from "../../../../state/schemas/overlay/overlay.ts";
import { run as runOnMachine } from "../command.ts";
import { barriersOf } from "./barriers.ts";
import { type Listing, readListings } from "./listings.ts";
import { copyPrefixes, iptablesCopy, nftCopy } from "./rule-copies.ts";

/** These chains exist while ufw is active, or firewalld with its backend for iptables. */
const ACTIVE = /^-N (?:ufw-user-input|INPUT_ZONES|INPUT_POLICIES)$/m;
/** The interfaces on which no other machine calls. */
export const INNER_DEVICE: RegExp = /^(?:lo$|orch|docker|br-[\da-f]{12}$)/;

type Run = typeof runOnMachine;

/** Makes published ports obey the machine's firewall. Calls must not overlap, and never throw. */
export class PortFilter {
  /** Null until the rules have been read. */
  facts: Pick<FirewallFacts, "barriers" | "isObeyed"> | null = null;
  readonly #tag: string;
  readonly #log: (line: string) => void;
  readonly #run: Run;
  #listings: readonly Listing[] = [];
  #devices: readonly string[] = [];
  /** The ports for which the kernel has copies. Null if that is not known. */
  #filtered: readonly HostPort[] | null = null;
  #hasFailed = false;

  constructor(tag: string, log: (line: string) => void, run: Run = runOnMachine) {
    this.#tag = tag;
    this.#run = run;
    this.#log = log;
  }

  /**
   * Reads the rules again, and restores missing copies. `obeysAll`: the rules of other programs
   * than ufw and firewalld count too.
   */
  review(ports: () => readonly HostPort[], obeysAll: boolean): Promise<void> {
    const isWanted = (table: string): boolean => obeysAll || table === "firewalld";
    return this.#attempt(async () => {
      const all = await readListings(isWanted, this.#listings, this.#run);
      const listings = all.filter(
        ({ table, text }) => table !== null || ACTIVE.test(text) || (obeysAll && text !== ""),
      );
      const devices = listings.length === 0 ? [] : await outerDevices(this.#run);
      if (this.facts === null || !same([listings, devices], [this.#listings, this.#devices])) {
        const barriers = (await barriersOf(listings, devices)).slice(0, MAX_BARRIERS);
        this.facts = { isObeyed: true, ...this.facts, barriers };
      }
      [this.#listings, this.#devices] = [listings, devices];
      if (this.#filtered?.length !== 0) this.#filtered = null;
      await this.#copy(ports);
      this.#hasFailed = false;
    });
  }

  /** Call this before a port begins to answer. */
  async follow(ports: () => readonly HostPort[]): Promise<void> {
    if (this.facts !== null) await this.#attempt(() => this.#copy(ports));
  }

  async #copy(ports: () => readonly HostPort[]): Promise<void> {
    const wanted = this.#listings.length === 0 ? [] : ports();
    if (same(wanted, this.#filtered)) return;
    this.#filtered = null;
    await writeCopies(this.#tag, wanted.length === 0 ? [] : this.#listings, wanted, this.#run);
    this.#filtered = wanted;
  }

  /**
   * A rule that cannot be read or copied must not stop the overlay. The last copy stays in force,
   * and only a review ends the failure.
   */
  async #attempt(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!this.#hasFailed)
        this.#log(`Published ports may pass this machine's firewall: ${messageOf(error)}`);
      this.#hasFailed = true;
    }
    if (this.facts?.isObeyed === this.#hasFailed)
      this.facts = { ...this.facts, isObeyed: !this.#hasFailed };
  }
}

/** Replaces the node's copies by those of these listings. */
export async function writeCopies(
  tag: string,
  listings: readonly Listing[],
  ports: readonly HostPort[],
  run: Run = runOnMachine,
): Promise<void> {
  const [mangle, tables] = await Promise.all([
    run("iptables", ["-w", "-t", "mangle", "-S"]).catch(() => ""),
    run("nft", ["list", "tables"]),
  ]);
  const filter = listings.find(({ table }) => table === null)?.text ?? null;
  const lines = iptablesCopy(tag, filter, ports, mangle);
  if (lines.length > 0)
    await run("iptables-restore", ["-w", "--noflush"], `*mangle\n${lines.join("\n")}\nCOMMIT\n`);
  const copies = listings.flatMap((each) =>
    each.table === null ? [] : nftCopy(tag, each.table.family, each, ports),
  );
  const old: readonly string[] =
    tables.match(new RegExp(`\\w+ ${copyPrefixes(tag).nft}\\w+`, "g")) ?? [];
  const stale = old.filter((table) => !copies.some((copy) => copy.table === table));
  const nftables = [
    ...copies.flatMap(({ table, commands }) => (old.includes(table) ? [] : commands)),
    ...stale.map((table) => {
      const [family, name] = table.split(" ");
      return { delete: { table: { family, name } } };
    }),
  ];
  if (nftables.length > 0)
    await run("nft", ["--json", "--file", "-"], JSON.stringify({ nftables }));
}

/** The interfaces on which other machines may call. That of the default route comes first. */
async function outerDevices(run: Run): Promise<readonly string[]> {
  const routes = await run("ip", ["-4", "route", "show", "default"]);
  const all = Object.keys(networkInterfaces()).filter((device) => !INNER_DEVICE.test(device));
  return [...new Set([...(routes.match(/(?<= dev )\S+/) ?? []), ...all])];
}
