import type { NodeView } from "../../contract/nodes.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { parseTcp } from "../../lib/net/tcp-address.ts";

/* Chooses the address at which a new machine asks to join. No I/O. */

type Member = Pick<NodeView, "id" | "status" | "addresses" | "worker">;

export interface Door {
  readonly host: string;
  readonly port: number;
}

/** The machine tries all addresses at once. */
const MAX_MEMBERS = 5;

/**
 * The addresses worth trying, the best first: those that members know of themselves, and then
 * `sshHosts`. A machine in a cloud often does not know the public address that ssh uses.
 */
export function doorsOf(members: readonly Member[], sshHosts: readonly string[]): Door[] {
  const own = members
    .filter(({ status }) => status !== "down" && status !== "left")
    .filter(({ worker }) => worker === undefined)
    .slice(0, MAX_MEMBERS)
    .flatMap(({ addresses }) => addresses.flatMap((address) => parseTcp(address) ?? []));
  const ports = [...new Set(own.map(({ port }) => port))];
  const outer = sshHosts.flatMap((host) => ports.map((port) => ({ host, port })));
  const doors = [...own, ...outer].map(({ host, port }) => ({ host, port }));
  return [...new Map(doors.map((door) => [doorText(door), door])).values()];
}

/**
 * Reads the output of `KNOCK`, and returns the first address at which a full member has greeted.
 * A private address may lead to a stranger, so an open port is not enough.
 */
export function chooseDoor(
  machine: string,
  doors: readonly Door[],
  members: readonly Member[],
  output: string,
): string | Fault {
  const tried = doors.map((door, at) => ({
    address: doorText(door),
    heard: new RegExp(`^${at} (.*)$`, "m").exec(output)?.[1] ?? "",
  }));
  const full = members.filter(({ worker }) => worker === undefined);
  const open = tried.find(({ heard }) => full.some(({ id }) => heard.includes(`"${id}"`)));
  if (open !== undefined) return open.address;
  const reasons = tried.map(({ address, heard }) => `${address} (${reasonOf(heard)})`);
  return fault(
    "unreachable",
    `${machine} reaches no node of the cluster: ${reasons.join(", ")}`,
    `Open port ${doors[0]?.port ?? 7400} between the machines, for TCP and UDP, also in your provider's firewall. Then run the command again.`,
  );
}

function reasonOf(heard: string): string {
  if (heard === "") return "no answer";
  return heard.includes("/dev/tcp/")
    ? heard.replace(/.*: /, "").toLowerCase()
    : "something else answers";
}

function doorText({ host, port }: Door): string {
  return `${host.includes(":") ? `[${host}]` : host}:${port}`;
}
