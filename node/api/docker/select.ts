import { z } from "zod";
import { parseClientJson } from "./client-json.ts";
import type { DockerRequest } from "./endpoint.ts";
import { dockerError } from "../../../compose/swarm/errors.ts";

/* How clients choose things: with filters, or by an id or a name. */

/** Says whether a thing matches the values that a client gave for one filter. */
export type Filter<Thing> = (thing: Thing, values: readonly string[]) => boolean;

const filtersSchema = z
  .record(
    z.string(),
    z.union([
      z.array(z.string()),
      z.record(z.string(), z.boolean()).transform((set) => Object.keys(set)),
      z.null().transform(() => []),
    ]),
  )
  .nullable();

/** Returns the values of each filter of a request. Clients send lists or sets. */
export function filtersOf({ query }: DockerRequest): ReadonlyMap<string, readonly string[]> {
  const text = query["filters"] ?? "";
  try {
    const filters = text === "" ? null : filtersSchema.parse(parseClientJson(text));
    return new Map(Object.entries(filters ?? {}).filter(([, values]) => values.length > 0));
  } catch {
    throw dockerError(400, "invalid filter");
  }
}

/** Returns a test for all filters of a request. Throws if `known` lacks one of them. */
export function matcher<Thing>(
  request: DockerRequest,
  known: Readonly<Record<string, Filter<Thing>>>,
): (thing: Thing) => boolean {
  const tests = [...filtersOf(request)].map(([name, values]) => {
    const filter = Object.hasOwn(known, name) ? known[name] : undefined;
    if (filter === undefined) throw dockerError(400, `invalid filter '${name}'`);
    return (thing: Thing) => filter(thing, values);
  });
  return (thing) => tests.every((test) => test(thing));
}

export function byValue<Thing>(textOf: (thing: Thing) => string): Filter<Thing> {
  return (thing, values) => values.includes(textOf(thing));
}

export function byPrefix<Thing>(textOf: (thing: Thing) => string): Filter<Thing> {
  return (thing, values) => values.some((value) => textOf(thing).startsWith(value));
}

/** Each value is `name` or `name=value`. Unlike with other filters, all values must match. */
export function byLabels<Thing>(
  labelsOf: (thing: Thing) => Readonly<Record<string, string>>,
): Filter<Thing> {
  return (thing, values) => {
    const labels = labelsOf(thing);
    return values.every((value) => {
      const [name = "", ...rest] = value.split("=");
      const wanted = rest.join("=");
      return Object.hasOwn(labels, name) && (wanted === "" || labels[name] === wanted);
    });
  };
}

/** Whether a query parameter is true by Docker's rules. */
export function isSet({ query }: DockerRequest, name: string): boolean {
  return !["", "0", "no", "false", "none"].includes((query[name] ?? "").trim().toLowerCase());
}

/** Returns the version index that a request to update a thing of this kind must have. */
export function versionOf({ query }: DockerRequest, kind: string): number {
  const text = query["version"] ?? "";
  if (/^\d{1,15}$/.test(text)) return Number(text);
  const cause = `strconv.ParseUint: parsing "${text}": invalid syntax`;
  throw dockerError(400, `invalid ${kind} version '${text}': ${cause}`);
}
