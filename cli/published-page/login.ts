import { EncryptJWT, jwtDecrypt } from "jose";
import type { TokenHolder } from "../../contract/access/tokens.ts";

/*
 * A login is a cookie that holds the encrypted token, so no node keeps sessions. A later owner of
 * the domain cannot read the token, because the key stays in the cluster.
 */

export const LOGIN_S = 86_400;

export interface Login {
  /** The cluster notes it when the user logs out. */
  readonly id: string;
  readonly token: string;
  readonly untilMs: number;
}

export function sealLogin({ id, token, untilMs }: Login, key: Uint8Array): Promise<string> {
  return new EncryptJWT({ token, jti: id })
    .setProtectedHeader({ alg: "dir", enc: "A256GCM" })
    .setExpirationTime(new Date(untilMs))
    .encrypt(key);
}

/** Null if the cookie is missing, too old, or not sealed with this key. */
export async function openLogin(
  cookie: string | undefined,
  key: Uint8Array,
): Promise<Login | null> {
  const opened = await jwtDecrypt(cookie ?? "", key, {
    keyManagementAlgorithms: ["dir"],
    contentEncryptionAlgorithms: ["A256GCM"],
  }).catch(() => null);
  const { token, exp = 0, jti: id = "none" } = opened?.payload ?? {};
  return typeof token === "string" ? { id, token, untilMs: exp * 1_000 } : null;
}

export function hasEnded({ id }: Login, { endedLogins = [] }: TokenHolder): boolean {
  return endedLogins.includes(id);
}
