import { nodeAddress } from "../../../../state/overlay/addresses.ts";
import { hasProgram, run } from "../command.ts";
import { kernelNames, type Site } from "../site.ts";

/*
 * A packet must pass the tables of all programs, and Docker and ufw make iptables drop what they do
 * not know. So iptables is told to leave the overlay to our own table. An operator's rules in
 * DOCKER-USER still come first.
 */

const DROPPING = "-P FORWARD DROP";
const ENGINE_JUMP = /-j DOCKER-(?:ISOLATION|FORWARD)/;
/** Marks the rules that go with a policy that orch has set. They stay if the node leaves. */
const FOR_ENGINE = "--comment orch-engine";
/** The bridges of Docker's default network, of its other networks, and of those that orch adds. */
const ENGINE_BRIDGES = ["docker0", "br-+", "orch-+"];

/** Keeps the rules of one node in iptables. */
export class Iptables {
  readonly #site: Site;
  readonly #log: (line: string) => void;
  #wasDropping = false;

  constructor(site: Site, log: (line: string) => void) {
    this.#site = site;
    this.#log = log;
  }

  /** Makes iptables let the overlay pass. Returns whether rules were missing. */
  async pass(): Promise<boolean> {
    const listing = await list();
    if (listing === null) return false;
    const { commands, wasMissing } = passCommands(this.#site, listing);
    const needless = ENGINE_JUMP.test(listing) ? deletions(FOR_ENGINE, listing) : [];
    await commit([...commands, ...needless]);
    const isDropping = listing.includes(DROPPING);
    // If the rules are still there, the operator has changed the policy on purpose.
    const wasFlushed = this.#wasDropping && !isDropping && wasMissing;
    if (wasFlushed) {
      await dropForwarded();
      this.#log(
        "Another program had emptied iptables, so this machine forwarded all packets. The policy of FORWARD is DROP again. If Docker has lost its rules too, restart it.",
      );
    }
    this.#wasDropping = isDropping || wasFlushed;
    return wasMissing;
  }
}

/**
 * Makes iptables drop the forwarded packets that no rule accepts. An engine without rules in
 * iptables, such as Docker with its backend for nftables, keeps its networks.
 */
export async function dropForwarded(): Promise<void> {
  if (!hasProgram("iptables")) return;
  const listing = await list();
  if (listing !== null && !listing.includes(DROPPING) && !ENGINE_JUMP.test(listing)) {
    const additions = ENGINE_BRIDGES.flatMap((bridge) => [
      `-i ${bridge}`,
      `-o ${bridge} -m conntrack --ctstate RELATED,ESTABLISHED,DNAT`,
    ]).map((match) => `-A FORWARD ${match} -m comment ${FOR_ENGINE} -j ACCEPT`);
    await commit([...deletions(FOR_ENGINE, listing), ...additions]);
  }
  await run("iptables", ["-w", "-P", "FORWARD", "DROP"]);
}

export async function removeFromIptables(tag: string): Promise<void> {
  await commit(deletions(comment(tag), (await list()) ?? ""));
}

/** `listing`: the output of `iptables -S`. */
export function passCommands(
  { tag, subnet }: Site,
  listing: string,
): { readonly commands: readonly string[]; readonly wasMissing: boolean } {
  const { bridge, tunnel, ingress } = kernelNames(tag);
  const accept = (match: string): string => `${match} -m comment ${comment(tag)} -j ACCEPT`;
  const early = [
    ...[bridge, tunnel, ingress].map((device) => `-o ${device}`),
    ...[tunnel, ingress].map((device) => `-i ${device}`),
    `-i ${bridge} -m conntrack --ctstate RELATED,ESTABLISHED`,
  ];
  const forward = listing.split("\n").filter((line) => line.startsWith("-A FORWARD "));
  const others = forward.filter((line) => !line.includes(comment(tag)));
  const place = others.findIndex((line) => line.endsWith("-j DOCKER-USER")) + 2;
  // With its backend for nftables, Docker does not lead packets through this chain.
  const isSkipped = place === 1 && /^-N DOCKER-USER$/m.test(listing);
  const jumps = (isSkipped ? [bridge, ingress] : []).map(
    (device) => `-I FORWARD -o ${device} -m comment ${comment(tag)} -j DOCKER-USER`,
  );
  const additions = [
    ...early.map((match) => `-I FORWARD ${place} ${accept(match)}`),
    // This comes last, so that Docker still keeps containers out of its other networks.
    `-A FORWARD ${accept(`-i ${bridge}`)}`,
    ...[bridge, tunnel].map(
      (device) => `-I INPUT ${accept(`-d ${nodeAddress(subnet)} -i ${device}`)}`,
    ),
  ];
  const old = deletions(comment(tag), listing);
  const wasMissing = old.filter((line) => line.endsWith("ACCEPT")).length !== additions.length;
  const first = forward.find((line) => line.includes(comment(tag)) || ENGINE_JUMP.test(line));
  const isWhole = !wasMissing && old.length === additions.length + jumps.length;
  const isFine = isWhole && first?.includes(comment(tag)) === true;
  return { commands: isFine ? [] : [...old, ...additions, ...jumps], wasMissing };
}

function comment(tag: string): string {
  return `--comment ${kernelNames(tag).table}`;
}

function deletions(mark: string, listing: string): readonly string[] {
  const own = listing.split("\n").filter((line) => line.includes(mark));
  return own.map((line) => line.replace("-A", "-D"));
}

async function commit(commands: readonly string[]): Promise<void> {
  if (commands.length === 0) return;
  await run("iptables-restore", ["-w", "--noflush"], `*filter\n${commands.join("\n")}\nCOMMIT\n`);
}

/** Null if iptables is missing, or cannot read a table that somebody has written with `nft`. */
function list(): Promise<string | null> {
  return run("iptables", ["-w", "-S"]).catch(() => null);
}
