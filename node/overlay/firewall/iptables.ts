import { nodeAddress } from "../../../state/overlay/addresses.ts";
import { hasProgram, run } from "../command.ts";
import { kernelNames, type Site } from "../site.ts";

/*
 * A packet must pass the tables of all programs, and Docker and ufw make iptables drop what they do
 * not know. So iptables is told to leave the overlay to our own table. An operator's rules in
 * DOCKER-USER still come first.
 */

/** Makes iptables let the overlay pass. Returns whether rules were missing. */
export async function passIptables(site: Site): Promise<boolean> {
  const listing = await list();
  if (listing === null) return false;
  const { commands, wasMissing } = passCommands(site, listing);
  await commit(commands);
  return wasMissing;
}

/** Makes iptables drop the forwarded packets that no rule accepts. */
export async function dropForwarded(): Promise<void> {
  if (hasProgram("iptables")) await run("iptables", ["-w", "-P", "FORWARD", "DROP"]);
}

export async function removeFromIptables(tag: string): Promise<void> {
  await commit(deletions(tag, (await list()) ?? ""));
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
  const additions = [
    ...early.map((match) => `-I FORWARD ${place} ${accept(match)}`),
    // This comes last, so that Docker still keeps containers out of its other networks.
    `-A FORWARD ${accept(`-i ${bridge}`)}`,
    ...[bridge, tunnel].map(
      (device) => `-I INPUT ${accept(`-d ${nodeAddress(subnet)} -i ${device}`)}`,
    ),
  ];
  const old = deletions(tag, listing);
  const wasMissing = old.length !== additions.length;
  const first = forward.find(
    (line) => line.includes(comment(tag)) || /-j DOCKER-(?:ISOLATION|FORWARD)/.test(line),
  );
  const isFine = !wasMissing && first?.includes(comment(tag)) === true;
  return { commands: isFine ? [] : [...old, ...additions], wasMissing };
}

function comment(tag: string): string {
  return `--comment ${kernelNames(tag).table}`;
}

function deletions(tag: string, listing: string): readonly string[] {
  const own = listing.split("\n").filter((line) => line.includes(comment(tag)));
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
