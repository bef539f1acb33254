import { chmod, mkdir, readFile } from "node:fs/promises";
import { dirname } from "node:path";
import {
  generateKeyPair,
  generateKeyPairFromSeed,
  privateKeyFromProtobuf,
  privateKeyToProtobuf,
} from "@libp2p/crypto/keys";
import type { PrivateKey } from "@libp2p/interface";
import { peerIdFromPrivateKey } from "@libp2p/peer-id";
import { replaceFile } from "../../../io/files.ts";
import { codeOf, fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { nodeId, type NodeId } from "../../../state/ids.ts";

/** The node id that belongs to a private key. */
export function nodeIdOf(key: PrivateKey): NodeId {
  return nodeId(peerIdFromPrivateKey(key).toString());
}

/**
 * Reads the node's Ed25519 key from `path`, or creates it there (mode 0600) if there is no such
 * file. Throws data-damaged if the file does not hold a valid key, and data-unwritable if it cannot
 * be read or written.
 */
export async function loadIdentityKey(path: string): Promise<PrivateKey> {
  let bytes: Uint8Array;
  try {
    bytes = await readFile(path);
  } catch (error) {
    if (codeOf(error) === "ENOENT") return makeIdentityKey(path);
    throw new OrchError(
      fault(
        "data-unwritable",
        `Cannot read the identity key ${path}: ${messageOf(error)}`,
        "Check the owner and the permissions of the file.",
        { path },
      ),
      error,
    );
  }
  return parseIdentityKey(path, bytes);
}

async function parseIdentityKey(path: string, bytes: Uint8Array): Promise<PrivateKey> {
  const damaged = (cause?: unknown): OrchError =>
    new OrchError(
      fault(
        "data-damaged",
        `The identity key ${path} is damaged`,
        "Restore the file from a backup, or move the data folder away and join the cluster as a new node.",
        { path },
      ),
      cause,
    );
  let key: PrivateKey;
  try {
    key = privateKeyFromProtobuf(bytes);
  } catch (error) {
    throw damaged(error);
  }
  if (key.type !== "Ed25519") throw damaged();
  // The file holds the seed and the public key. If a bit of either is flipped, they no longer
  // match.
  const twin = await generateKeyPairFromSeed("Ed25519", key.raw.subarray(0, 32));
  if (!twin.equals(key)) throw damaged();
  return key;
}

async function makeIdentityKey(path: string): Promise<PrivateKey> {
  const key = await generateKeyPair("Ed25519");
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 });
    await replaceFile(path, privateKeyToProtobuf(key), { sync: "folder" });
    await chmod(path, 0o600);
  } catch (error) {
    throw new OrchError(
      fault(
        "data-unwritable",
        `Cannot write the identity key ${path}: ${messageOf(error)}`,
        "Check that the data folder is writable and that its disk is not full.",
        { path },
      ),
      error,
    );
  }
  return key;
}
