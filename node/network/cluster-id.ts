import { randomBytes } from "node:crypto";
import type { Identity } from "../core/ports/disk.ts";
import type { ClusterSecrets } from "../core/ports/network.ts";
import { publicKeyOf } from "./libp2p/derived-keys.ts";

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

/** The public key that workers get for a member secret. Both are in base64url. */
export function memberKeyOf(memberSecret: string): string {
  return Buffer.from(publicKeyOf("member", bytes(memberSecret))).toString("base64url");
}

/** The credentials of an identity, with the secrets as bytes. */
export function secretsOf(identity: Omit<Identity, "node" | "peers">): ClusterSecrets {
  const { clusterId, raftId, joinSecret, memberSecret, memberKey } = identity;
  return {
    clusterId,
    raftId,
    // Everybody could prove an empty secret.
    joinSecret: joinSecret === "" ? null : bytes(joinSecret),
    memberSecret: memberSecret === "" ? null : bytes(memberSecret),
    ...(memberKey !== undefined && { memberKey: bytes(memberKey) }),
  };
}

function bytes(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "base64url"));
}
