import { invisibleName, misplacedIn, withVisible } from "./invisible.ts";
import type { Position } from "./problem.ts";

/** A value of a Compose file. Every part of it has its position in its file. */
export type Tree = ScalarTree | MapTree | ListTree;

export interface ScalarTree {
  readonly kind: "scalar";
  readonly value: string | number | boolean | null;
  /**
   * The value as it is written, such as `1.10` or `0755`; empty for an empty value. Only this has
   * all digits of a number above 2^53.
   */
  readonly source: string;
  /**
   * Whether the text comes from a variable. Such a text is also accepted where the file needs a
   * number or a boolean.
   */
  readonly untyped: boolean;
  /**
   * For a path that was relative in the file: the path as the file has it. `value` is then the
   * absolute path on the machine where the file was read.
   */
  readonly relative?: string;
  readonly at: Position;
}

export interface MapTree {
  readonly kind: "map";
  readonly entries: ReadonlyMap<string, MapEntry>;
  readonly at: Position;
}

export interface MapEntry {
  readonly keyAt: Position;
  readonly value: Tree;
  /**
   * The effect of `!reset` or `!override` when files are merged: `reset` removes the key, and
   * `override` replaces its value instead of adding to it. A loaded document has no such marks.
   */
  readonly mark?: "reset" | "override";
}

export interface ListTree {
  readonly kind: "list";
  readonly items: readonly Tree[];
  readonly at: Position;
}

/** A path of keys, such as `services.web.image`. */
export function joinPath(path: string, key: string): string {
  return path === "" ? key : `${path}.${key}`;
}

export function isEmpty(tree: Tree): boolean {
  return tree.kind === "scalar" && tree.value === null;
}

export function emptyTree(at: Position): ScalarTree {
  return { kind: "scalar", value: null, source: "", untyped: false, at };
}

export function textTree(text: string, at: Position): ScalarTree {
  return { kind: "scalar", value: text, source: text, untyped: false, at };
}

export function mapTree(at: Position, values: Readonly<Record<string, Tree>>): MapTree {
  const entries = Object.entries(values).map(([key, value]): [string, MapEntry] => [
    key,
    { keyAt: value.at, value },
  ]);
  return { kind: "map", entries: new Map(entries), at };
}

/** Returns the value of a key of a map, or null if the tree is not a map or has no such key. */
export function valueAt(tree: Tree, key: string): Tree | null {
  return tree.kind === "map" ? (tree.entries.get(key)?.value ?? null) : null;
}

/** Returns the text at a key of a map, or null if there is none. */
export function textAt(tree: Tree, key: string): string | null {
  const value = valueAt(tree, key);
  return value?.kind === "scalar" && typeof value.value === "string" ? value.value : null;
}

/**
 * Returns the map with each value replaced by the result of `change`. A result of null removes the
 * key. A tree that is not a map is returned unchanged.
 */
export function withEntries(
  tree: Tree,
  change: (key: string, value: Tree, keyAt: Position) => Tree | null,
): Tree {
  if (tree.kind !== "map") return tree;
  const entries = new Map<string, MapEntry>();
  for (const [key, entry] of tree.entries) {
    const value = change(key, entry.value, entry.keyAt);
    if (value !== null) entries.set(key, value === entry.value ? entry : { ...entry, value });
  }
  return { ...tree, entries };
}

/** Returns the map with a value at this key. A tree that is not a map is returned unchanged. */
export function withValue(tree: Tree, key: string, value: Tree): Tree {
  if (tree.kind !== "map") return tree;
  return { ...tree, entries: new Map(tree.entries).set(key, { keyAt: value.at, value }) };
}

/** Returns the document with each service replaced by the result of `change`. */
export function withServices(root: Tree, change: (name: string, service: Tree) => Tree): Tree {
  return withEntries(root, (section, value) =>
    section === "services" ? withEntries(value, change) : value,
  );
}

const SHOWN_CHARACTERS = 60;

/** Quotes a user's text for a message, on one line, and cuts it if it is long. */
export function quote(text: string): string {
  const shown = text.length > SHOWN_CHARACTERS ? `${text.slice(0, SHOWN_CHARACTERS)}…` : text;
  return JSON.stringify(withVisible(shown));
}

/** Describes a value for messages like "must be a map, not a list". */
export function describeTree(tree: Tree): string {
  if (tree.kind === "map") return "a map";
  if (tree.kind === "list") return "a list";
  const { value } = tree;
  if (value === null) return "an empty value";
  if (typeof value === "string") return `the text ${quote(value)}`;
  if (typeof value === "boolean") return `the boolean ${String(value)}`;
  return Number.isInteger(value) ? `the number ${tree.source}` : `the fraction ${tree.source}`;
}

/** Describes a value that may hold passwords, such as a whole file, without showing it. */
export function describeUnquoted(tree: Tree): string {
  if (tree.kind !== "scalar" || tree.value === null) return describeTree(tree);
  const text = String(tree.value);
  // Such a character after a colon turns a map into a text.
  const misplaced = text[misplacedIn(text)];
  return misplaced ? `a single value with the ${invisibleName(misplaced)}` : "a single value";
}

/**
 * Returns how many characters a tree would have with all its aliases expanded. Aliases share their
 * tree, so each distinct subtree is measured only once. `known` caches the sizes.
 */
export function expandedSize(tree: Tree, known: Map<Tree, number> = new Map()): number {
  const earlier = known.get(tree);
  if (earlier !== undefined) return earlier;
  let size = 1;
  if (tree.kind === "scalar") size += tree.source.length;
  else if (tree.kind === "list") for (const item of tree.items) size += expandedSize(item, known);
  else for (const [key, { value }] of tree.entries) size += key.length + expandedSize(value, known);
  known.set(tree, size);
  return size;
}
