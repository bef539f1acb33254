import { createHash } from "node:crypto";
import { isIP } from "node:net";
import type { PrivateKey } from "@libp2p/interface";
import { peerIdFromString } from "@libp2p/peer-id";
import type { NodeId } from "../../../../state/ids.ts";

/** Announcements of nodes on the local network, and the DNS names under which they are sent. */

const CONTEXT = "orch-discovery-1";
const MAX_ADDRESSES = 12;
/** The longest IPv6 address as a multiaddr. */
const MAX_ADDRESS_CHARS = 64;
const SIGNATURE_CHARS = 86;

/** The addresses at which a node says that it can be dialled. */
export interface Announcement {
  /**
   * When the node wrote this, by its own clock, in epoch milliseconds. A newer announcement
   * replaces an older one.
   */
  readonly atMs: number;
  readonly addresses: readonly string[];
}

/**
 * The name of the cluster's DNS service. It reveals only a hash of the cluster's id. DNS-SD allows
 * 15 characters.
 */
export function serviceOf(clusterId: string): string {
  return `_orch-${hash(clusterId).slice(0, 10)}`;
}

/**
 * A node's name within the service. It is a hash, so only a node that knows both the cluster and
 * the node can recognise it.
 */
export function labelOf(clusterId: string, node: NodeId): string {
  return hash(clusterId, node).slice(0, 32);
}

/**
 * The texts of a TXT record: the time, up to a dozen addresses that others can dial, and the node's
 * signature.
 */
export async function writeAnnouncement(
  key: PrivateKey,
  clusterId: string,
  { atMs, addresses }: Announcement,
): Promise<string[]> {
  const dialable = addresses.filter(isDialable).slice(0, MAX_ADDRESSES);
  const texts = [`t=${atMs}`, ...dialable.map((address) => `a=${address}`)];
  const signature = await key.sign(signed(clusterId, texts));
  return [...texts, `s=${Buffer.from(signature).toString("base64url")}`];
}

/**
 * Reads the texts of a TXT record. Returns null unless `node` signed them for this cluster. Never
 * rejects.
 */
export async function readAnnouncement(
  node: NodeId,
  clusterId: string,
  texts: readonly string[],
): Promise<Announcement | null> {
  const atMs = timeOf(texts);
  const rest = texts.slice(1);
  const signature = rest.at(-1) ?? "";
  const addresses = rest.slice(0, -1).map((text) => text.slice(2));
  const isWhole =
    !Number.isNaN(atMs) &&
    signature.length === SIGNATURE_CHARS + 2 &&
    signature.startsWith("s=") &&
    addresses.length > 0 &&
    addresses.length <= MAX_ADDRESSES &&
    rest.slice(0, -1).every((text) => text.startsWith("a=")) &&
    addresses.every(isDialable);
  if (!isWhole) return null;
  try {
    const bytes = Buffer.from(signature.slice(2), "base64url");
    const isOwn = await peerIdFromString(node).publicKey?.verify(
      signed(clusterId, texts.slice(0, -1)),
      bytes,
    );
    return isOwn === true ? { atMs, addresses } : null;
  } catch {
    return null;
  }
}

/**
 * The time at which an announcement claims to have been written, or NaN if it has no valid time.
 * The signature is not checked.
 */
export function timeOf([time = ""]: readonly string[]): number {
  return /^t=\d{1,16}$/.test(time) ? Number(time.slice(2)) : Number.NaN;
}

/**
 * Whether the address is a unicast IP address with a port, which other machines may be able to
 * dial.
 */
function isDialable(address: string): boolean {
  const match = /^\/ip([46])\/([0-9a-f.:]+)\/tcp\/([1-9]\d{0,4})$/.exec(address);
  if (match === null || address.length > MAX_ADDRESS_CHARS) return false;
  const [, version, ip = "", port] = match;
  if (isIP(ip) !== Number(version) || Number(port) > 65_535) return false;
  // Refuse addresses that stand for no machine or for several. Also refuse link-local addresses
  // (fe80::), because nobody can dial them without the name of an interface.
  return !/^(0\.|22[4-9]\.|2[345]\d\.|::$|ff|fe[89ab])/.test(ip);
}

/** Whether the address leads back to the machine that dials it. */
export function isLoopback(address: string): boolean {
  return /^\/ip4\/127\.|^\/ip6\/::1\//.test(address);
}

function signed(clusterId: string, texts: readonly string[]): Uint8Array {
  return Buffer.from([CONTEXT, clusterId, ...texts].join("\0"));
}

function hash(...words: readonly string[]): string {
  return createHash("sha256")
    .update([CONTEXT, ...words].join("\0"))
    .digest("hex");
}
