import { isObject, parseJson } from "../../lib/json.ts";
import { same } from "../../state/equal.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { swarmServiceName } from "../../state/swarm/names.ts";
import { isAlike, own } from "./merge.ts";
import { NO_REFERENCES } from "./references.ts";
import { REFUSED } from "./refused.ts";
import { type DockerSpec, dockerSpecSchema } from "./shape.ts";
import { type PlacedRow, TABLE, valueAt, withValues } from "./table.ts";

/*
 * The spelling of a service is the difference between the spec that a client wrote and the spec
 * that the rows show. In it, null removes a field, and a number in a list is the index of an item
 * of the shown list. It has no ids, because they change when a backup is restored.
 */

/** Returns the spelling with which a service is shown as `written`. Undefined if it needs none. */
export function spellingOf(
  job: string,
  service: ServiceSpec,
  written: DockerSpec,
): string | undefined {
  const plain = plainSpec(job, service);
  const spelled = withTrueRows(job, service, plain, written);
  return same(plain, spelled) ? undefined : JSON.stringify(difference(plain, spelled));
}

/** Thousands of tasks share one spec, and a client reads a service before it updates it. */
const translated = new WeakMap<ServiceSpec, { readonly job: string; readonly spec: DockerSpec }>();

/** Returns Docker's spec of a service, with names in place of ids. Callers must not change it. */
export function spelledSpec(job: string, service: ServiceSpec): DockerSpec {
  const known = translated.get(service);
  if (known?.job === job) return known.spec;
  const spec = applySpelling(job, service);
  translated.set(service, { job, spec });
  return spec;
}

function applySpelling(job: string, service: ServiceSpec): DockerSpec {
  const plain = plainSpec(job, service);
  if (service.spelling === undefined) return plain;
  let written: DockerSpec;
  try {
    written = dockerSpecSchema.parse(patched(plain, parseJson(service.spelling)));
  } catch {
    // The API of orch accepts any text as a spelling.
    return plain;
  }
  return withTrueRows(job, service, plain, written);
}

function plainSpec(job: string, service: ServiceSpec): DockerSpec {
  const values = TABLE.map(({ path, show }) => [path, show(service, job)] as const);
  return withValues({ Name: swarmServiceName(job, service) }, values);
}

/** Takes only the rows of `written` that mean what the service does, which may have changed. */
function withTrueRows(
  job: string,
  service: ServiceSpec,
  plain: DockerSpec,
  written: DockerSpec,
): DockerSpec {
  const { name, swarmName, type } = service;
  const context = { job, name, swarmName, type, old: service, references: NO_REFERENCES };
  const meaning = ({ read }: PlacedRow, spec: DockerSpec): object => {
    let refusals = 0;
    const fields = read(spec, { ...context, refuse: () => refusals++, warn: () => undefined });
    return { ...fields, refusals };
  };
  let spec = plain;
  const values = TABLE.flatMap((row) => {
    const value = valueAt(written, row.path);
    if (row.hasNoSpelling === true || same(value, valueAt(plain, row.path))) return [];
    return isAlike(meaning(row, written), meaning(row, plain)) ? [[row.path, value] as const] : [];
  });
  if (values.length === 0) return plain;
  if (!hasRefused(written)) return withValues(plain, values);
  for (const value of values) {
    const next = withValues(spec, [value]);
    if (!hasRefused(next)) spec = next;
  }
  return spec;
}

function hasRefused(spec: DockerSpec): boolean {
  return REFUSED.some(({ isAsked }) => isAsked(spec.TaskTemplate.ContainerSpec, spec));
}

function difference(from: unknown, to: unknown): unknown {
  if (Array.isArray(from) && Array.isArray(to)) {
    const indexes = new Map(from.map((item, index) => [JSON.stringify(item), index]));
    return to.map((item: unknown) => indexes.get(JSON.stringify(item)) ?? item);
  }
  if (!isObject(from) || !isObject(to)) return to ?? null;
  const keys = Object.keys({ ...from, ...to }).filter((key) => !same(own(from, key), own(to, key)));
  return Object.fromEntries(keys.map((key) => [key, difference(own(from, key), own(to, key))]));
}

function patched(from: unknown, patch: unknown): unknown {
  if (Array.isArray(patch)) {
    const items: readonly unknown[] = Array.isArray(from) ? from : [];
    return patch.flatMap((item: unknown) =>
      typeof item === "number" ? items.slice(item, item + 1) : [item],
    );
  }
  if (!isObject(from) || !isObject(patch)) return patch;
  const changed = Object.keys(patch).map((key) => [key, patched(own(from, key), patch[key])]);
  const all = Object.entries({ ...from, ...Object.fromEntries(changed) });
  return Object.fromEntries(all.filter(([, value]) => value !== null));
}
