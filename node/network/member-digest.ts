import { hash } from "node:crypto";
import type { Member } from "../core/message.ts";

/** A node checks a list again whenever the manager names its edition. */
const digests = new WeakMap<readonly Member[], string>();

/** The SHA-256 of a member list's JSON, so an unknown field changes it too. */
export function digestOf(members: readonly Member[]): string {
  const digest = digests.get(members) ?? hash("sha256", JSON.stringify(members), "base64url");
  digests.set(members, digest);
  return digest;
}
