import { type Fault, fault } from "../../lib/errors.ts";
import { CONFIG_NAME, CONFIG_NAME_RULE, isLoginName } from "../names.ts";
import { BASE64URL, configSchema, MAX_CONFIG_BYTES, SEAL_BYTES } from "../schemas/cluster.ts";
import type { DataOf } from "../schemas/data.ts";
import type { ServiceFile } from "../spec.ts";
import { plainRows, type TableDescriptor } from "../collections/table.ts";

/**
 * A config in the replicated state: a piece of content with a name and a version.
 *
 * Each put raises `version` by one, even if the content stays the same. A name never gets the same
 * version twice. So a reader notices if a config was removed and created again. To make this
 * possible, the state remembers `configFloor`, the highest version of any removed config. New
 * configs start above that version.
 */
export interface Config extends DataOf<typeof configSchema> {}

/** A secret is a config whose content is sealed. See decision 0039. */
export type ConfigKind = ServiceFile["kind"];

/**
 * The key of a config or secret in its table. `job`: the job that it belongs to, or null. The keys
 * never collide, because only the names of logins have a slash, and no job's name has their colon.
 */
export function configKey(job: string | null, name: string): string {
  return job === null ? name : `${job}/${name}`;
}

export const CONFIGS: TableDescriptor<string, Config> = {
  name: "configs",
  keyOf: ({ job, name }) => configKey(job, name),
  format: plainRows<Config>(configSchema),
  // JSON would take twice as long, because it has to look for characters to escape in the content.
  // The contents of the older versions were hashed when they were new.
  hashedText: ({
    job,
    name,
    version,
    older,
    data,
    createdAtMs,
    updatedAtMs,
    modifiedIndex,
    labels,
  }) =>
    `${configKey(job, name)} ${version} ${older.map((each) => each.version).join()} ${createdAtMs} ` +
    `${updatedAtMs} ${modifiedIndex} ${labels === undefined ? "" : JSON.stringify(labels)}${data}`,
};

/** Their data is sealed, so nobody can read it without the sealing key. */
export const SECRETS: TableDescriptor<string, Config> = { ...CONFIGS, name: "secrets" };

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

/** Returns why the name or the content is not valid for any config, or null if both are valid. */
export function checkConfig(kind: ConfigKind, name: string, data: string): Fault | null {
  const details = { [kind]: name.slice(0, 100) };
  if (!CONFIG_NAME.test(name) && !(kind === "secret" && isLoginName(name))) {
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
