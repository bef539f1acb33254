import { posix } from "node:path";
import { isRemoteContext } from "../document/paths.ts";
import type { Reading } from "../document/problem.ts";
import { OPTION_KEYS } from "../job/options.ts";
import { parseSizeBytes } from "../job/quantities.ts";
import {
  type Field,
  isNothing,
  mapEntries,
  readBoolean,
  readChoice,
  readParsed,
  readRecord,
  readWord,
  readWords,
} from "../job/reading.ts";

/** Returns the words for `docker build` that one key of `build` stands for. */
type Flags = (reading: Reading, field: Field, context: string) => readonly string[];

/** The keys that every builder of Docker knows. */
export const PLAIN_KEYS: Readonly<Record<string, Flags>> = {
  // In a Compose file this path begins at the context, but for Docker at the current folder.
  dockerfile: (reading, field, context) => {
    const path = readWord(reading, field);
    if (path === null) return [];
    return [`--file=${isRemoteContext(context) ? path : posix.resolve(context, path)}`];
  },
  // An argument without a value keeps the default of the Dockerfile.
  args: (reading, field) =>
    mapEntries(reading, field).flatMap(([name, { field: value }]) =>
      isNothing(value) ? [] : `--build-arg=${name}=${readWord(reading, value) ?? ""}`,
    ),
  labels: (reading, field) =>
    Object.entries(readRecord(reading, field)).map(([key, value]) => `--label=${key}=${value}`),
  target: one("--target"),
  network: one("--network"),
  cache_from: each("--cache-from"),
  no_cache: (reading, field) => (readBoolean(reading, field) === true ? ["--no-cache"] : []),
  extra_hosts: (reading, field) =>
    (OPTION_KEYS.extraHosts[1](reading, field) ?? []).map((host) => `--add-host=${host}`),
  shm_size: (reading, field) => [`--shm-size=${readParsed(reading, field, parseSizeBytes) ?? 0}`],
  ulimits: (reading, field) =>
    Object.entries(OPTION_KEYS.ulimits[1](reading, field) ?? {}).map(
      ([name, { soft, hard }]) => `--ulimit=${name}=${soft}:${hard}`,
    ),
  // All other values are for containers of Windows.
  isolation: (reading, field) => {
    readChoice(reading, field, ["default"]);
    return [];
  },
};

/** The keys that need buildx. */
export const BUILDX_KEYS: Readonly<Record<string, Flags>> = {
  ssh: (reading, field) =>
    Object.entries(readRecord(reading, field)).map(
      ([id, path]) => `--ssh=${id}${path === "" ? "" : `=${path}`}`,
    ),
  additional_contexts: (reading, field) =>
    Object.entries(readRecord(reading, field)).flatMap(([name, context]) =>
      baseOf(context) === null ? `--build-context=${name}=${context}` : [],
    ),
  cache_to: each("--cache-to"),
  no_cache_filter: each("--no-cache-filter"),
  entitlements: each("--allow"),
  privileged: (reading, field) =>
    readBoolean(reading, field) === true ? ["--allow=security.insecure"] : [],
  provenance: attestation("--provenance"),
  sbom: attestation("--sbom"),
};

/** The service that an additional context names, or null if it names none. */
export function baseOf(context: string): string | null {
  return /^service:(.*)$/s.exec(context)?.[1] ?? null;
}

function one(flag: string): Flags {
  return (reading, field) => {
    const word = readWord(reading, field);
    return word === null ? [] : [`${flag}=${word}`];
  };
}

function each(flag: string): Flags {
  return (reading, field) => readWords(reading, field).map((word) => `${flag}=${word}`);
}

/** An attestation is a boolean, or a text with its settings. */
function attestation(flag: string): Flags {
  return (reading, field, context) => {
    const value = field.tree.kind === "scalar" ? field.tree.value : null;
    if (typeof value !== "boolean") return one(flag)(reading, field, context);
    return value ? [`${flag}=true`] : [];
  };
}
