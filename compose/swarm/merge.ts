import { isObject } from "../../lib/json.ts";
import { same } from "../../state/equal.ts";

/** The lists of a service whose order does not matter. Clients sort them as they like. */
const UNORDERED: ReadonlySet<string> = new Set(
  "volumes ports files networks aliases constraints genericResources architectures capAdd capDrop groupAdd extraHosts securityOpt".split(
    " ",
  ),
);

type Item = Readonly<Record<string, unknown>>;

/** How to recognize an item that may have settings which Docker does not know. */
const IDENTITIES: ReadonlyMap<string, (item: Item, job: string) => unknown> = new Map<
  string,
  (item: Item, job: string) => unknown
>([
  ["ports", ({ container, protocol, host }) => [container, protocol, host]],
  ["files", ({ kind, name, target }) => [kind, name, target]],
  [
    "volumes",
    ({ kind, target, source, engineName, name }, job) => [
      kind,
      target,
      source ?? engineName ?? [job, name].join("_"),
    ],
  ],
]);

/** Whether two values of the field `name` of a service mean the same. */
export function isAlike(a: unknown, b: unknown, name = ""): boolean {
  if (isObject(a) && isObject(b))
    return Object.keys({ ...a, ...b }).every((key) => isAlike(own(a, key), own(b, key), key));
  if (!Array.isArray(a) || !Array.isArray(b) || !UNORDERED.has(name)) return same(a, b);
  const left: unknown[] = [...b];
  return (
    a.length === b.length &&
    a.every((item) => take(left, (other) => isAlike(item, other)) !== undefined)
  );
}

/**
 * Applies to a service of `job` what has changed from `before` to `after`. These two are the
 * translations of the spec that the client could see, and of the spec that it has sent.
 */
export function merge(
  job: string,
  old: unknown,
  before: unknown,
  after: unknown,
  name = "",
): unknown {
  if (isAlike(before, after, name)) return old;
  if (isObject(old) && isObject(before) && isObject(after)) {
    const mergeAt = (key: string): unknown =>
      merge(job, own(old, key), own(before, key), own(after, key), key);
    return Object.fromEntries(Object.keys({ ...after, ...old }).map((key) => [key, mergeAt(key)]));
  }
  const identityOf = IDENTITIES.get(name);
  if (identityOf === undefined) return after;
  const [olds, befores] = [itemsOf(old), itemsOf(before)];
  return itemsOf(after).map((item) => {
    const isIt = (other: Item): boolean => same(identityOf(other, job), identityOf(item, job));
    const kept = take(olds, isIt);
    return kept === undefined ? item : merge(job, kept, take(befores, isIt), item);
  });
}

/** A label may have a name such as `constructor`, which every object inherits. */
export function own(fields: Item, key: string): unknown {
  return Object.hasOwn(fields, key) ? fields[key] : undefined;
}

function itemsOf(list: unknown): Item[] {
  return Array.isArray(list) ? list.filter(isObject) : [];
}

/** Removes the first matching item from the list, and returns it. */
function take<Value>(list: Value[], test: (item: Value) => boolean): Value | undefined {
  const index = list.findIndex(test);
  return index === -1 ? undefined : list.splice(index, 1)[0];
}
