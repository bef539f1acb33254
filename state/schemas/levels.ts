import { z } from "zod";
import { assert } from "../../lib/assert.ts";
import { type SchemaOf, pathText } from "./data-of.ts";

/* Declares and finds the parts of a schema that came with a later feature level. */

type Schema = z.core.$ZodType;
type Path = readonly (string | number)[];

/** Data that a cluster may only use from `level` on. */
export interface NewerPart {
  readonly level: number;
  /** Where it is, such as `spec.services[0].ingress`. Empty if it is the whole value. */
  readonly place: string;
}

const DECLARED: WeakMap<Schema, number> = new WeakMap();
/** The highest level anywhere in a schema. It spares the search of all other parts. */
const HIGHEST: WeakMap<Schema, number> = new WeakMap();

/**
 * Declares that a field or a command came with this feature level. For a new value or a looser
 * bound, add an alternative: `old.or(since(5, z.literal("new")))`. Call this last, because methods
 * such as `max` return a schema without the declaration.
 */
export function since<S extends z.ZodType>(level: number, schema: S): S {
  const declared = schema.clone();
  DECLARED.set(declared, level);
  return declared;
}

/** A part without a declaration came with level 4 or earlier, so every node knows it. */
export function declaredLevel(schema: Schema): number {
  return DECLARED.get(schema) ?? 1;
}

/** Returns the first part of a valid value that needs more than `level`, or null. */
export function newerPart(schema: Schema, value: unknown, level: number): NewerPart | null {
  const [first] = newerPaths(schema, value, level, []);
  return first === undefined ? null : { level: first.level, place: pathText(first.path) };
}

/** Returns the value without the fields that need more than `level`; null if they are required. */
export function withoutNewer<T>(schema: SchemaOf<T>, value: T, level: number): T | null {
  const newer = newerPaths(schema, value, level, []);
  if (newer.length === 0) return value;
  if (newer.some(({ path }) => typeof path.at(-1) !== "string")) return null;
  const rest = newer.reduce<unknown>((whole, { path }) => without(whole, path), value);
  const isValid = (data: unknown): data is T => schema.safeParse(data).success;
  return isValid(rest) ? rest : null;
}

function without(value: unknown, [key = "", ...rest]: Path): unknown {
  const entries = entriesOf(value).flatMap(([name, part]): [string | number, unknown][] => {
    if (name !== key) return [[name, part]];
    return rest.length === 0 ? [] : [[name, without(part, rest)]];
  });
  return Array.isArray(value) ? entries.map(([, item]) => item) : Object.fromEntries(entries);
}

function newerPaths(
  schema: Schema,
  value: unknown,
  level: number,
  path: Path,
): readonly { readonly level: number; readonly path: Path }[] {
  if (value === undefined || highestLevel(schema) <= level) return [];
  if (declaredLevel(schema) > level) return [{ level: declaredLevel(schema), path }];
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable)
    return value === null ? [] : newerPaths(schema.unwrap(), value, level, path);
  if (schema instanceof z.ZodUnion) {
    const fits = (option: Schema): boolean => z.validate(option, value);
    // Most values fit no option with newer parts, and are not checked against all others.
    if (!schema.options.some((option) => highestLevel(option) > level && fits(option))) return [];
    const option = schema.options.find(fits);
    return option === undefined ? [] : newerPaths(option, value, level, path);
  }
  return entriesOf(value).flatMap(([key, part]) => {
    const inner = schemaAt(schema, key);
    return inner === undefined ? [] : newerPaths(inner, part, level, [...path, key]);
  });
}

function entriesOf(value: unknown): readonly (readonly [string | number, unknown])[] {
  if (Array.isArray(value)) return [...value.entries()];
  return typeof value === "object" && value !== null ? Object.entries(value) : [];
}

function schemaAt(schema: Schema, key: string | number): Schema | undefined {
  if (schema instanceof z.ZodObject)
    return Object.hasOwn(schema.shape, key) ? schema.shape[key] : undefined;
  return partsOf(schema)[schema instanceof z.ZodTuple ? Number(key) : 0];
}

function highestLevel(schema: Schema): number {
  const known = HIGHEST.get(schema);
  if (known !== undefined) return known;
  const highest = Math.max(declaredLevel(schema), ...partsOf(schema).map(highestLevel));
  HIGHEST.set(schema, highest);
  return highest;
}

function partsOf(schema: Schema): readonly Schema[] {
  if (schema instanceof z.ZodObject) return Object.values<Schema>(schema.shape);
  if (schema instanceof z.ZodUnion) return schema.options;
  if (schema instanceof z.ZodTuple) return schema.def.items;
  if (schema instanceof z.ZodArray) return [schema.element];
  if (schema instanceof z.ZodRecord) return [schema.valueType];
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodNullable) return [schema.unwrap()];
  const isLeaf = LEAVES.some((leaf) => schema instanceof leaf);
  assert(isLeaf, "a schema that nodes share has only parts in which levels can be found");
  return [];
}

const LEAVES = [
  z.core.$ZodString,
  z.ZodNumber,
  z.ZodBoolean,
  z.ZodLiteral,
  z.ZodEnum,
  z.ZodNull,
  z.ZodUnknown,
];
