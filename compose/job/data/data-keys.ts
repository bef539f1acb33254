import { parseDurationMs, shortDuration } from "../../../lib/duration.ts";
import type { Setting } from "../../../state/data/protection.ts";
import {
  backupTargetNameSchema,
  MAX_COPIES,
  MAX_PAUSE_MS,
  MIN_BYTES_PER_SECOND,
  MIN_EVERY_MS,
  MIN_PAUSE_MS,
} from "../../../state/schemas/services/protection.ts";
import { hasEmptyStart, PROTECTION_KEYS } from "../../document/data-keys.ts";
import type { Reading } from "../../document/problem.ts";
import { quote } from "../../document/tree.ts";
import { below } from "../demand.ts";
import { parseSizeBytes } from "../quantities.ts";
import {
  bad,
  type Field,
  type Fields,
  ok,
  type Parsed,
  parseWith,
  readBoolean,
  readChoice,
  readInteger,
  readParsed,
  readSection,
  refuse,
} from "../reading.ts";
import { RECOVER, RECOVER_EMPTY } from "../sections.ts";

/** What one place of a file says about data. */
export interface DataKeys {
  readonly setting: Omit<Setting, "target">;
  /** The keys of `setting` by their names in the file, also those with a bad value. */
  readonly fields: Fields;
  readonly replicas?: { readonly choice: "share" | "own"; readonly field: Field };
  /** `recover: empty`. It is not in `fields`, because it needs no copies. */
  readonly empty?: { readonly afterMs: number; readonly field: Field };
}

export const NO_KEYS: DataKeys = { setting: {}, fields: new Map() };

const YEAR_MS = 365 * 86_400_000;
/** Most machines are back from a reboot by then. */
const DEFAULT_AFTER_MS = 300_000;
const RECOVER_HINT =
  "Write `recover: {after: 5m, max_age: 1h}`. max_age is the age of the oldest copy that may be used.";

/** Returns the keys of `outer`, with those of `inner` in their place. */
export function overridden(outer: DataKeys, inner: DataKeys): DataKeys {
  const fields = new Map([...outer.fields, ...inner.fields]);
  return { ...outer, ...inner, setting: { ...outer.setting, ...inner.setting }, fields };
}

/** Reads the keys about data in a section. The caller refuses unknown keys. */
export function readDataKeys(reading: Reading, section: Field | null): DataKeys {
  if (section === null) return NO_KEYS;
  const start = hasEmptyStart(section.tree) ? below(section, "recover") : null;
  const fields = new Map(
    PROTECTION_KEYS.flatMap((key) => {
      const field = below(section, key);
      return field === null || (start !== null && key === "recover") ? [] : [[key, field] as const];
    }),
  );
  const at = <T>(key: string, read: (field: Field) => T | null): T | null => {
    const field = fields.get(key);
    return field === undefined ? null : read(field);
  };
  const mirror = at("mirror", (field) => readBoolean(reading, field));
  const copies = at("copies", (field) => readCopies(reading, field));
  const everyMs = at("every", (field) => readDurationMs(reading, field, MIN_EVERY_MS, YEAR_MS));
  const maxPauseMs = at("max_pause", (field) =>
    readDurationMs(reading, field, MIN_PAUSE_MS, MAX_PAUSE_MS),
  );
  const bytesPerSecond = at("bandwidth", (field) => readParsed(reading, field, parseBandwidth));
  const recover = at("recover", (field) => readRecover(reading, field));
  const backup = at("backup", (field) => readBackup(reading, field));
  const snapshot = at("snapshot", (field) => readSnapshot(reading, field));
  const setting = {
    ...(mirror !== null && { mirror }),
    ...(copies !== null && { copies }),
    ...(everyMs !== null && { everyMs }),
    ...(maxPauseMs !== null && { maxPauseMs }),
    ...(bytesPerSecond !== null && { bytesPerSecond }),
    ...(recover !== null && { recover }),
    ...(backup !== null && { backup }),
    ...(snapshot !== null && { snapshot }),
  };
  const field = below(section, "replicas");
  const choice = field && readReplicas(reading, field);
  return {
    setting,
    fields,
    ...(field && choice && { replicas: { choice, field } }),
    ...(start && { empty: { afterMs: readEmptyAfterMs(reading, start), field: start } }),
  };
}

function readEmptyAfterMs(reading: Reading, field: Field): number {
  if (field.tree.kind !== "map") return DEFAULT_AFTER_MS;
  const fields = readSection(reading, field, RECOVER_EMPTY);
  const [start, after] = [fields.get("start"), fields.get("after")];
  if (start) readChoice(reading, start, ["empty"]);
  return (after && readDurationMs(reading, after, 0, YEAR_MS)) ?? DEFAULT_AFTER_MS;
}

function textOf({ tree }: Field): string {
  return tree.kind === "scalar" ? String(tree.value) : "";
}

/** Refuses a number in a key that is easily taken for `copies`. Returns whether it did. */
export function refusesCount(reading: Reading, field: Field, meaning: string): boolean {
  const text = textOf(field);
  if (!/^\d{1,3}$/.test(text)) return false;
  refuse(reading, field, meaning, `For copies on other nodes, write \`copies: ${text}\`.`);
  return true;
}

function readReplicas(reading: Reading, field: Field): "share" | "own" | null {
  if (refusesCount(reading, field, "must be share or own")) return null;
  return readChoice(reading, field, ["share", "own"]);
}

function readCopies(reading: Reading, field: Field): number | null {
  const text = textOf(field);
  if (text !== "all" && text !== "tracked")
    return readInteger(reading, field, { min: 0, max: MAX_COPIES });
  const hint = `To choose the files with which a new folder begins, write \`copy: ${text}\`.`;
  return refuse(reading, field, "must be the number of other nodes that keep a copy", hint);
}

export function readDurationMs(
  reading: Reading,
  field: Field,
  minMs: number,
  maxMs: number,
): number | null {
  const hint = `Write a number with a unit (ms, s, m, h, d), from ${shortDuration(minMs)} to ${shortDuration(maxMs)}.`;
  return readParsed(reading, field, (text) => {
    const durationMs = text === "0" ? 0 : parseDurationMs(text);
    if (durationMs === null) return bad(`${quote(text)} is not a duration`, hint);
    if (durationMs < minMs) return bad(`${quote(text)} is too short`, hint);
    return durationMs > maxMs ? bad(`${quote(text)} is too long`, hint) : ok(durationMs);
  });
}

function parseBandwidth(text: string): Parsed<number> {
  const hint = 'Write the bytes per second with a unit, from 1K to 1T, such as "40M".';
  // In a rate, a small b usually means bits.
  if (text.endsWith("b/s")) return bad(`${quote(text)} may mean bits or bytes`, hint);
  const size = parseSizeBytes(text.replace(/\/s$/, ""));
  if (size.kind === "bad") return bad(`${quote(text)} is not a bandwidth`, hint);
  const bytes = Number(size.value);
  if (bytes < MIN_BYTES_PER_SECOND) return bad(`${quote(text)} is too little`, hint);
  return bytes > 2 ** 40 ? bad(`${quote(text)} is too much`, hint) : ok(bytes);
}

function readRecover(reading: Reading, field: Field): NonNullable<Setting["recover"]> | null {
  if (field.tree.kind !== "map")
    return refuse(
      reading,
      field,
      "must be a map with max_age",
      `${RECOVER_HINT} Without recover, nothing is recovered unasked.`,
    );
  const fields = readSection(reading, field, RECOVER);
  const [after, age] = [fields.get("after"), fields.get("max_age")];
  if (age === undefined) return refuse(reading, field, "recover needs max_age", RECOVER_HINT);
  const afterMs = after ? readDurationMs(reading, after, 0, YEAR_MS) : DEFAULT_AFTER_MS;
  const maxAgeMs = readDurationMs(reading, age, 0, YEAR_MS);
  return afterMs === null || maxAgeMs === null ? null : { afterMs, maxAgeMs };
}

function isBoolean(field: Field): boolean {
  return /^(?:true|false|yes|no|on|off)$/i.test(textOf(field));
}

function readSnapshot(reading: Reading, field: Field): boolean | "required" | null {
  if (isBoolean(field)) return readBoolean(reading, field);
  if (textOf(field) === "required") return "required";
  const hint = "With required, a deployment waits for its snapshot as long as that takes.";
  return refuse(reading, field, "must be true, false or required", hint);
}

function readBackup(reading: Reading, field: Field): string | boolean | null {
  if (isBoolean(field)) return readBoolean(reading, field);
  const hint = "Write true, false or the name of one backup target.";
  return readParsed(reading, field, (text) => parseWith(backupTargetNameSchema, text, hint));
}
