import { randomBytes } from "node:crypto";
import type { Identity } from "../core/ports/disk.ts";
import type { ClusterSecrets } from "../core/ports/network.ts";

/** A new cluster id: 16 random characters out of a-z and 0-9. */
export function newClusterId(): string {
  const alphabet = "abcdefghijklmnopqrstuvwxyz0123456789";
  return [...randomBytes(64)]
    .filter((byte) => byte < 252)
    .slice(0, 16)
    .map((byte) => alphabet.charAt(byte % 36))
    .join("")
    .padEnd(16, "0");
}

/** A new join secret or member secret: 32 random bytes in base64url. */
export function newSecret(): string {
  return randomBytes(32).toString("base64url");
}

/** The credentials of an identity, with the secrets as bytes. */
export function secretsOf({
  clusterId,
  raftId,
  joinSecret,
  memberSecret,
}: Pick<Identity, "clusterId" | "raftId" | "joinSecret" | "memberSecret">): ClusterSecrets {
  return { clusterId, raftId, joinSecret: bytes(joinSecret), memberSecret: bytes(memberSecret) };
}

function bytes(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "base64url"));
}
