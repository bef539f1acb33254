import { isObject } from "../../lib/json.ts";
import { MAX_DEPTH, MAX_KEY_CHARACTERS } from "./limits.ts";
import type { Position } from "./problem.ts";
import type { MapEntry, ScalarTree, Tree } from "./tree.ts";

/** A document as JSON. `orch run` sends it to a node. */
export interface DocumentData {
  /** The names of the files that the values are from. */
  readonly files: readonly string[];
  readonly root: ValueData;
}

/** The number of the file in `files`, the line and the column. */
type PositionData = readonly [file: number, line: number, column: number];

type ValueData =
  | { readonly at: PositionData; readonly list: readonly ValueData[] }
  | {
      readonly at: PositionData;
      readonly map: readonly (readonly [key: string, keyAt: PositionData, value: ValueData])[];
    }
  | {
      readonly at: PositionData;
      readonly value: ScalarTree["value"];
      /** The value as it is written, if that differs from the value as text. */
      readonly source?: string;
      readonly untyped?: true;
      readonly relative?: string;
    };

export function documentData(tree: Tree): DocumentData {
  const files = new Map<string, number>();
  const place = ({ file, line, column }: Position): PositionData => {
    const known = files.get(file) ?? files.size;
    files.set(file, known);
    return [known, line, column];
  };
  const dataOf = (value: Tree): ValueData => {
    const at = place(value.at);
    if (value.kind === "list") return { at, list: value.items.map(dataOf) };
    if (value.kind === "map") {
      const map = [...value.entries].map(
        ([key, entry]) => [key, place(entry.keyAt), dataOf(entry.value)] as const,
      );
      return { at, map };
    }
    const { value: content, source, untyped, relative } = value;
    return {
      at,
      value: content,
      ...(source === textFor(content) ? {} : { source }),
      ...(untyped ? { untyped } : {}),
      ...(relative === undefined ? {} : { relative }),
    };
  };
  const root = dataOf(tree);
  return { files: [...files.keys()], root };
}

function textFor(value: ScalarTree["value"]): string {
  return value === null ? "" : String(value);
}

export type ReadDocument =
  | { readonly kind: "document"; readonly document: Tree }
  | { readonly kind: "invalid"; readonly message: string };

/** Reads the data of a document, which may come from anyone. */
export function readDocumentData(data: {
  readonly files: readonly string[];
  readonly root?: unknown;
}): ReadDocument {
  try {
    return { kind: "document", document: new DataReader(data.files).value(data.root, 0) };
  } catch (error) {
    if (error instanceof InvalidData) return { kind: "invalid", message: error.message };
    throw error;
  }
}

class InvalidData extends Error {}

/** A mount in the short notation becomes a map, so a document may nest a bit deeper than a file. */
const MAX_DATA_DEPTH = MAX_DEPTH + 10;

class DataReader {
  readonly #files: readonly string[];

  constructor(files: readonly string[]) {
    this.#files = files;
  }

  value(data: unknown, depth: number): Tree {
    if (depth > MAX_DATA_DEPTH) throw new InvalidData("it nests too deeply");
    if (!isObject(data)) throw new InvalidData("a value is not an object");
    const { at: place, list, map, ...scalar } = data;
    const at = this.#position(place);
    if (list === undefined && map === undefined) return readScalar(scalar, at);
    if (Object.keys(data).length > 2) throw new InvalidData("a value has too many members");
    if (Array.isArray(list))
      return { kind: "list", items: list.map((item) => this.value(item, depth + 1)), at };
    if (!Array.isArray(map)) throw new InvalidData("a list or map is not an array");
    const entries = new Map<string, MapEntry>();
    for (const entry of map) {
      const [key, keyAt, value, ...more]: readonly unknown[] = Array.isArray(entry) ? entry : [];
      if (typeof key !== "string" || !isGoodKey(key) || entries.has(key) || more.length > 0)
        throw new InvalidData("a key of a map is not valid");
      entries.set(key, { keyAt: this.#position(keyAt), value: this.value(value, depth + 1) });
    }
    return { kind: "map", entries, at };
  }

  #position(data: unknown): Position {
    const [file, line, column, ...more]: readonly unknown[] = Array.isArray(data) ? data : [];
    const name = typeof file === "number" ? this.#files[file] : undefined;
    if (name === undefined || !isCount(line) || !isCount(column) || more.length > 0)
      throw new InvalidData("a position is not valid");
    return { file: name, line, column };
  }
}

function readScalar(data: Readonly<Record<string, unknown>>, at: Position): ScalarTree {
  const { value, source, untyped, relative, ...more } = data;
  const isValue = value === null || typeof value === "boolean" || isGoodText(value);
  if (!isValue && !(typeof value === "number" && Number.isFinite(value)))
    throw new InvalidData("a value is not a text, number, boolean or null");
  const isGood =
    (source === undefined || isGoodText(source)) &&
    (untyped === undefined || untyped === true) &&
    (relative === undefined || isGoodText(relative)) &&
    Object.keys(more).length === 0;
  if (!isGood) throw new InvalidData("a value has a member that is not valid");
  const scalar: ScalarTree = {
    kind: "scalar",
    value,
    source: source ?? textFor(value),
    untyped: untyped ?? false,
    at,
  };
  return relative === undefined ? scalar : { ...scalar, relative };
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}

function isGoodText(value: unknown): value is string {
  return typeof value === "string" && value.isWellFormed() && !value.includes("\0");
}

function isGoodKey(key: string): boolean {
  return isGoodText(key) && key.length <= MAX_KEY_CHARACTERS && key !== "__proto__";
}
