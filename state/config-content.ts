import { type Fault, fault } from "../lib/errors.ts";
import { CONFIG_NAME, CONFIG_NAME_RULE, isLoginName } from "./names.ts";

/* What a config or secret may contain. The CLI checks this too, without loading the schemas. */

/** A secret is a config whose content is sealed. See decision 0039. */
export type ConfigKind = "config" | "secret";

export const BASE64URL: RegExp = /^[A-Za-z0-9_-]*$/;

/**
 * The maximum size of a config's content. It is small enough that a log entry with a config always
 * fits into a message of Raft. Docker Swarm has the same limit.
 */
export const MAX_CONFIG_BYTES: number = 1000 * 1024;
/** How much longer a sealed content is than its secret. See runtime/local/sealing.ts. */
export const SEAL_BYTES = 37;
/** The maximum size of a secret's content, as in Docker Swarm. */
export const MAX_SECRET_BYTES: number = 500 * 1024;
/**
 * The maximum size of the content of all configs and secrets together. It is limited because every
 * log holder keeps them in memory, and every snapshot contains them.
 */
export const MAX_CONFIGS_BYTES: number = 64 * 1024 * 1024;
export const MAX_CONFIGS = 10_000;

/** Returns how many bytes a base64url text decodes to. */
export function configBytes(data: string): number {
  return Math.floor((data.length * 3) / 4);
}

/** Returns the size of the content that a user has set. */
export function contentBytes(kind: ConfigKind, data: string): number {
  return configBytes(data) - (kind === "secret" ? SEAL_BYTES : 0);
}

/**
 * Returns why the name or the content is not valid for any config, or null if both are valid.
 * `mayBeReserved`: the caller also accepts this name, which is one of orch's own.
 */
export function checkConfig(
  kind: ConfigKind,
  name: string,
  data: string,
  mayBeReserved = false,
): Fault | null {
  const details = { [kind]: name.slice(0, 100) };
  const isReserved = mayBeReserved || (kind === "secret" && isLoginName(name));
  if (!CONFIG_NAME.test(name) && !isReserved) {
    const message = `${titleOf(kind)} "${name.slice(0, 100)}": the name ${CONFIG_NAME_RULE}`;
    return fault("invalid", message, "Choose another name.", details);
  }
  const bytes = contentBytes(kind, data);
  if (bytes > maxBytesOf(kind)) return configTooLarge(kind, name);
  if (data.length % 4 === 1 || !BASE64URL.test(data)) {
    const message = `${titleOf(kind)} "${name}": the content must be base64url without padding`;
    return fault("invalid", message, "", details);
  }
  return null;
}

export function maxBytesOf(kind: ConfigKind): number {
  return kind === "config" ? MAX_CONFIG_BYTES : MAX_SECRET_BYTES;
}

/** The fault for content that is larger than `maxBytesOf` the kind. */
export function configTooLarge(kind: ConfigKind, name: string): Fault {
  return fault(
    "too-large",
    `${titleOf(kind)} "${name}": the content is larger than ${maxBytesOf(kind)} bytes`,
    "Put large files into a volume or an image.",
    { [kind]: name, limitBytes: maxBytesOf(kind) },
  );
}

/** The kind as the first word of a message. */
export function titleOf(kind: ConfigKind): string {
  return kind === "config" ? "Config" : "Secret";
}
