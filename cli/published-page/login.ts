import { EncryptJWT, jwtDecrypt } from "jose";

/*
 * A login is a cookie that holds the encrypted token, so no node keeps sessions. A later owner of
 * the domain cannot read the token, because the key stays in the cluster.
 */

export const LOGIN_S = 86_400;

export interface Login {
  readonly token: string;
  readonly untilMs: number;
}

export function sealLogin({ token, untilMs }: Login, key: Uint8Array): Promise<string> {
  return new EncryptJWT({ token })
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
  const { token, exp = 0 } = opened?.payload ?? {};
  return typeof token === "string" ? { token, untilMs: exp * 1_000 } : null;
}
