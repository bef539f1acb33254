import { problemOf, type SchemaOf } from "../../state/schemas/data-of.ts";
import { isNearMiss, warnOfNearMiss } from "../document/near-miss.ts";
import type { Position, Reading } from "../document/problem.ts";
import { closest, type SectionKeys } from "./sections.ts";
import { valueText } from "../document/scalar.ts";
import {
  describeTree,
  describeUnquoted,
  quote,
  type ScalarTree,
  type Tree,
  valueAt,
} from "../document/tree.ts";

/** A value in the file, with the path and position that messages about it need. */
export interface Field {
  readonly path: string;
  /** The position of the value, or of its key if the value is empty. */
  readonly at: Position;
  readonly tree: Tree;
}

export type Fields = ReadonlyMap<string, Field>;

/** The value that a text was parsed into, or the reason why it is not valid. */
export type Parsed<T> =
  | { readonly kind: "ok"; readonly value: T }
  | { readonly kind: "bad"; readonly message: string; readonly hint: string };

export function ok<T>(value: T): Parsed<T> {
  return { kind: "ok", value };
}

export function bad(
  message: string,
  hint: string,
): { readonly kind: "bad"; message: string; hint: string } {
  return { kind: "bad", message, hint };
}

/** Validates a text with the schema of its field. All other parts of orch use the same schema. */
export function parseWith(
  schema: SchemaOf<string | undefined>,
  text: string,
  hint: string,
): Parsed<string> {
  const problem = problemOf(schema, text);
  return problem === null ? ok(text) : bad(`${quote(text)} ${problem}`, hint);
}

export function refuse(reading: Reading, field: Field, message: string, hint: string): null {
  reading.problems.add(field.path, field.at, message, hint);
  return null;
}

export function warn(reading: Reading, field: Field, message: string, hint: string): void {
  reading.warnings.add(field.path, field.at, message, hint);
}

/** The most items of a list. A service with more of them would be too large anyway. */
export const MAX_ITEMS = 10_000;
const DOCS_HINT = "Remove it; docs/reference/compose.md lists what is supported.";

/**
 * Reads the supported keys of a map, and reports other keys as problems. Ignores `x-` keys and
 * known keys with an empty value, because they have no effect. A missing value counts as an empty
 * map.
 */
export function readSection(reading: Reading, field: Field, section: SectionKeys): Fields {
  const found = new Map<string, Field>();
  for (const [key, { keyAt, field: value }] of mapEntries(reading, field, section)) {
    const { path } = value;
    if (section.supported.includes(key)) {
      found.set(key, value);
    } else if (Object.hasOwn(section.refused, key)) {
      const isDefault =
        key === "isolation" && value.tree.kind === "scalar" && value.tree.value === "default";
      if (!isDefault && !asksForNothing(value.tree))
        notSupported(reading, { ...value, at: keyAt }, key, section.refused[key]);
    } else if (key === "x-orch") {
      reading.problems.add(path, keyAt, "x-orch is not allowed here", "Move it to a service.");
    } else if (key.startsWith("x-")) {
      if (section.supported.includes("x-orch") && hidesPartition(key, value.tree)) {
        const hint = "Did you mean x-orch? If orch should ignore this key, choose another name.";
        reading.problems.add(path, keyAt, `${key} is not a key of orch`, hint);
      } else warnOfNearMiss(reading, path, keyAt, key);
    } else {
      unknownKey(reading, path, keyAt, key, section);
    }
  }
  return found;
}

/** Refuses a key that orch knows but does not support. */
export function notSupported(
  reading: Reading,
  field: Field,
  what: string,
  hint: string = DOCS_HINT,
): null {
  const message = `${what} is not supported by this version of orch`;
  return refuse(reading, field, message, hint === "" ? DOCS_HINT : hint);
}

/** Whether a value is empty or false, so that a key with it changes nothing. */
export function asksForNothing(tree: Tree): boolean {
  if (tree.kind === "map") return tree.entries.size === 0;
  if (tree.kind === "list") return tree.items.length === 0;
  return tree.value === null || tree.value === false || tree.value === "";
}

/**
 * Whether a mistyped `x-orch` has the setting that keeps a task from running twice, for which a
 * warning is too little. Keys that differ more only get one, because releases have accepted them.
 */
function hidesPartition(key: string, tree: Tree): boolean {
  return (
    isNearMiss(key) && closest(key, ["x-orch"]) !== null && valueAt(tree, "partition") !== null
  );
}

function validKeys({ supported }: SectionKeys): string {
  return supported.length === 0
    ? "No keys are allowed here."
    : `Valid keys: ${supported.join(", ")}.`;
}

function unknownKey(
  reading: Reading,
  path: string,
  at: Position,
  key: string,
  section: SectionKeys,
): void {
  const known = [...section.supported, ...Object.keys(section.refused)];
  // By its letters alone, a misspelled plural is nearer to the singular.
  const spelled = key.toLowerCase().replace(/ys$/, "ies");
  const guess = reading.problems.full ? null : closest(spelled, known);
  const special = Object.entries(section.mistaken ?? {}).find(([name]) => name === key)?.[1];
  const hint = special ?? (guess === null ? validKeys(section) : `Did you mean ${guess}?`);
  reading.problems.add(path, at, `unknown key ${quote(key)}`, hint);
}

/**
 * Returns the entries of a map, whatever its keys are. A missing value counts as an empty map.
 * `section` only improves the hint for a value that is no map.
 */
export function mapEntries(
  reading: Reading,
  field: Field,
  section?: SectionKeys,
): readonly (readonly [string, { readonly keyAt: Position; readonly field: Field }])[] {
  if (isNothing(field)) return [];
  if (field.tree.kind !== "map") {
    refuse(
      reading,
      field,
      `must be a map, not ${describeUnquoted(field.tree)}`,
      `Write one \`key: value\` per line.${section ? ` ${validKeys(section)}` : ""}`,
    );
    return [];
  }
  return [...field.tree.entries].map(([key, { keyAt, value }]) => {
    const path = field.path === "" ? key : `${field.path}.${key}`;
    const at = isNothing({ tree: value }) ? keyAt : value.at;
    return [key, { keyAt, field: { path, at, tree: value } }] as const;
  });
}

/** Returns the items of a list, at most `max`. A missing value counts as an empty list. */
export function listItems(reading: Reading, field: Field, max: number): readonly Field[] {
  if (isNothing(field) || asksForNothing(field.tree)) return [];
  if (field.tree.kind !== "list") {
    refuse(
      reading,
      field,
      `must be a list, not ${describeTree(field.tree)}`,
      "Write one `- item` per line.",
    );
    return [];
  }
  const { items } = field.tree;
  if (items.length > max)
    refuse(
      reading,
      field,
      `has ${String(items.length)} items, but at most ${String(max)} are allowed`,
      "",
    );
  return items
    .slice(0, max)
    .map((tree, index) => ({ path: `${field.path}[${String(index)}]`, at: tree.at, tree }));
}

export function isNothing(field: { readonly tree: Tree }): boolean {
  return field.tree.kind === "scalar" && field.tree.value === null;
}

/** Reads text. Refuses numbers and booleans, as Compose does. */
export function readString(reading: Reading, field: Field): string | null {
  const { tree } = field;
  if (tree.kind === "scalar" && typeof tree.value === "string") return tree.value;
  const quotable = tree.kind === "scalar" && tree.value !== null;
  const hint = quotable ? `Put it in quotes: "${tree.source}".` : "";
  return refuse(reading, field, `must be text, not ${describeTree(tree)}`, hint);
}

/** Reads a text or a number, and parses it with `parse` exactly as it is written in the file. */
export function readParsed<T>(
  reading: Reading,
  field: Field,
  parse: (text: string) => Parsed<T>,
): T | null {
  const { tree } = field;
  if (tree.kind !== "scalar" || tree.value === null || typeof tree.value === "boolean") {
    const result = parse("");
    const hint = result.kind === "bad" ? result.hint : "";
    return refuse(reading, field, `must be a text or a number, not ${describeTree(tree)}`, hint);
  }
  const result = parse(writtenText(tree));
  return result.kind === "ok" ? result.value : refuse(reading, field, result.message, result.hint);
}

/** Returns the text of a value. A number is returned as it is written in the file. */
export function writtenText(tree: ScalarTree): string {
  return typeof tree.value === "string" ? tree.value : tree.source;
}

/** Reads a whole number within the limits. As in Compose, it may be in quotes. */
export function readInteger(
  reading: Reading,
  field: Field,
  bounds: { readonly min: number; readonly max: number },
): number | null {
  const { tree } = field;
  const scalar = tree.kind === "scalar" ? tree.value : null;
  const isWritten = typeof scalar === "string" && /^[+-]?\d{1,15}$/.test(scalar);
  const value = isWritten ? Number(scalar) : typeof scalar === "number" ? scalar : null;
  const hint = `Write a whole number from ${String(bounds.min)} to ${String(bounds.max)}.`;
  if (value === null || !Number.isInteger(value)) {
    return refuse(reading, field, `must be a whole number, not ${describeTree(tree)}`, hint);
  }
  if (value < bounds.min || value > bounds.max) {
    const bound =
      value < bounds.min ? `at least ${String(bounds.min)}` : `at most ${String(bounds.max)}`;
    return refuse(reading, field, `must be ${bound}, not ${String(value)}`, hint);
  }
  return value;
}

const TRUE = ["true", "yes", "on", "y", "1"];
const FALSE = ["false", "no", "off", "n", "0"];

/** Reads `true` or `false`. As in Compose, it may be in quotes, or one of the words of YAML 1.1. */
export function readBoolean(reading: Reading, field: Field): boolean | null {
  const { tree } = field;
  const word = tree.kind === "scalar" ? String(tree.value).toLowerCase() : "";
  if (TRUE.includes(word)) return true;
  if (FALSE.includes(word)) return false;
  const message = `must be true or false, not ${describeTree(tree)}`;
  return refuse(reading, field, message, "Write true or false.");
}

/** Reads a text. Also accepts a number, as it is written. Returns null for an empty text. */
export function readWord(reading: Reading, field: Field): string | null {
  const { tree } = field;
  if (tree.kind !== "scalar" || tree.value === null || typeof tree.value === "boolean")
    return readString(reading, field);
  const text = writtenText(tree);
  return text === "" ? null : text;
}

/** Reads a list of texts, or a single text. Leaves out empty ones. */
export function readWords(reading: Reading, field: Field): readonly string[] {
  const items = field.tree.kind === "scalar" ? [field] : listItems(reading, field, MAX_ITEMS);
  return items.map((item) => readWord(reading, item)).filter((word) => word !== null);
}

/** Reads a map of texts, or a list of `key=value`. A key without a value gets an empty text. */
export function readRecord(reading: Reading, field: Field): Readonly<Record<string, string>> {
  const pairs: [string, string][] = [];
  if (field.tree.kind === "list") {
    for (const item of readWords(reading, field)) {
      const split = item.indexOf("=");
      pairs.push(split === -1 ? [item, ""] : [item.slice(0, split), item.slice(split + 1)]);
    }
  } else {
    for (const [key, { field: value }] of mapEntries(reading, field)) {
      const text = isNothing(value) ? "" : readVariable(reading, value);
      if (text !== null) pairs.push([key, text]);
    }
  }
  return sortedRecord(pairs);
}

/** Sorts the entries, so that a map and a list with the same entries give the same spec. */
export function sortedRecord(
  pairs: readonly (readonly [string, string])[],
): Readonly<Record<string, string>> {
  return Object.fromEntries(pairs.toSorted(([a], [b]) => (a < b ? -1 : Number(a > b))));
}

/**
 * Reads the value of a variable as text. As in Compose, a number is written in its shortest form.
 */
function readVariable(reading: Reading, field: Field): string | null {
  const { tree } = field;
  if (tree.kind !== "scalar") {
    const message = `must be text, not ${describeTree(tree)}`;
    return refuse(reading, field, message, "Put the whole value in quotes.");
  }
  const text = valueText(tree);
  if (typeof tree.value === "number" && text !== tree.source) {
    const message = `${tree.source} is a number, which becomes ${text}`;
    warn(reading, field, message, `To keep it, put it in quotes: "${tree.source}".`);
  }
  return text;
}

/**
 * Reads a text that must be one of `choices`. For any other text, `others` can return a better
 * message than the general one.
 */
export function readChoice<T extends string>(
  reading: Reading,
  field: Field,
  choices: readonly T[],
  others: (text: string) => { readonly message: string; readonly hint: string } | null = () => null,
): T | null {
  const { tree } = field;
  const known = `Valid values: ${choices.join(", ")}.`;
  if (tree.kind !== "scalar" || typeof tree.value !== "string")
    return refuse(reading, field, `must be text, not ${describeTree(tree)}`, known);
  const text = tree.value;
  const choice = choices.find((candidate) => candidate === text);
  if (choice !== undefined) return choice;
  const reason = others(text) ?? { message: `must not be ${quote(text)}`, hint: known };
  return refuse(reading, field, reason.message, reason.hint);
}

/**
 * Returns a function that reads a key of a section. That function returns null if the key has no
 * value.
 */
export function readerOf(
  reading: Reading,
  fields: Fields,
): <T>(key: string, read: (reading: Reading, field: Field) => T) => T | null {
  return (key, read) => {
    const field = fields.get(key);
    return field === undefined || isNothing(field) ? null : read(reading, field);
  };
}
