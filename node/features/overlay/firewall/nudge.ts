import { connect } from "node:net";
import { setTimeout as delay, setImmediate as nextTurn } from "node:timers/promises";
import { blockOf, blockText, ipv4Text, isInRange } from "../../../../lib/net/ip-range.ts";
import { nodeAddress, serviceBlock } from "../../../../state/overlay/addresses.ts";
import { run } from "../command.ts";
import { kernelNames, type Site } from "../site.ts";

/*
 * A reset counts only with the right sequence number, so the firewall can send one only in answer
 * to a packet. A nudge provokes that packet: it is a SYN in the name of the other end. An open
 * connection answers it with an ACK (RFC 5961), and is not harmed. See decision 0072.
 */

/** Linux before version 6 answers about 1,000 such SYNs in a second. */
const BATCH = 400;
const PAUSE_MS = 500;
/** The kernel lowers the timeout of a connection to this while it has unacknowledged data. */
const UNACKNOWLEDGED_SECONDS = 300;
const TUPLE = String.raw`src=(\S+) dst=(\S+) sport=(\d+) dport=(\d+)`;
const FLOW = new RegExp(
  String.raw`(\d+) (?:ESTABLISHED|FIN_WAIT|CLOSE_WAIT) ${TUPLE} .*?${TUPLE}`,
  "g",
);

/** One end of a TCP connection, with the addresses that this end sees. */
export interface End {
  readonly address: string;
  readonly port: string;
  readonly peerAddress: string;
  readonly peerPort: string;
  /** The subnet of the machine that has the other end. */
  readonly farSubnet: string;
  /** Whether the connection waits for an acknowledgement. */
  readonly isBusy: boolean;
}

/**
 * Finds the connections with other machines of the overlay, and returns their near ends: tasks and
 * programs of this node, and clients of its ports. `listing`: the output of `conntrack -L`.
 */
export function endsOf(listing: string, { range, subnet }: Site): readonly End[] {
  const isFar = (address = ""): boolean => isInRange(address, range) && !isInRange(address, subnet);
  const bits = subnet.split("/")[1];
  return [...listing.matchAll(FLOW)].flatMap(([, seconds, ...fields]): End[] => {
    const [sent, answered] = [fields.slice(0, 4), fields.slice(4)];
    if (isFar(sent[0]) === isFar(answered[0])) return [];
    const [near, far] = isFar(sent[0]) ? [answered, sent] : [sent, answered];
    const [address = "", peerAddress = "", port = "", peerPort = ""] = near;
    const farSubnet = blockText(blockOf(`${far[0]}/${bits}`));
    const isBusy = Number(seconds) <= UNACKNOWLEDGED_SECONDS;
    return [{ address, port, peerAddress, peerPort, farSubnet, isBusy }];
  });
}

/**
 * Makes each end send a packet. Node.js has no raw sockets, so the node calls an unused address,
 * and a temporary table rewrites the SYNs. Calls must not overlap.
 */
export async function nudge(site: Site, ends: readonly End[]): Promise<void> {
  const host = ipv4Text(serviceBlock(site.range).first);
  const localAddress = nodeAddress(site.subnet);
  for (let at = 0; at < ends.length; at += BATCH) {
    if (at > 0) await delay(PAUSE_MS, null, { ref: false });
    const rules = ends.slice(at, at + BATCH).map((end, i) => {
      const from = `ip saddr set ${end.peerAddress} tcp sport set ${end.peerPort}`;
      const to = `ip daddr set ${end.address} tcp dport set ${end.port}`;
      return `ip daddr ${host} tcp dport ${i + 1} notrack ${from} ${to} accept`;
    });
    const chain = `chain sent { type route hook output priority -320\n${rules.join("\n")}\n}`;
    await nft(`${deletion(site.tag)}table ${tableOf(site.tag)} {\n${chain}\n}\n`);
    const calls = rules.map((_, i) =>
      connect({ host, port: i + 1, localAddress }).on("error", () => {}),
    );
    await nextTurn();
    for (const call of calls) call.destroy();
    await removeNudges(site.tag);
  }
}

export function removeNudges(tag: string): Promise<void> {
  return nft(deletion(tag));
}

function tableOf(tag: string): string {
  return `ip ${kernelNames(tag).table}_nudge`;
}

function deletion(tag: string): string {
  return `add table ${tableOf(tag)}\ndelete table ${tableOf(tag)}\n`;
}

async function nft(script: string): Promise<void> {
  await run("nft", ["--file", "-"], script);
}
