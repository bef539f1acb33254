import { isObject } from "../../../lib/json.ts";
import { storedFiles } from "../../../state/configs/stored-files.ts";
import { same } from "../../../state/equal.ts";
import { serviceSchema } from "../../../state/schemas/services/service.ts";
import type { JobContent, JobSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Replay } from "./replay.ts";

/** The job with new variables, and what of it has changed. */
export interface Patch {
  readonly spec: JobSpec;
  readonly contents: readonly JobContent[];
  readonly services: readonly string[];
  /** The fields of these services that have changed. */
  readonly fields: ReadonlySet<string>;
}

/**
 * Gives the present job the values in which `next` differs from one of `bases`. All else stays as
 * it runs: its images, its folders, a scaling and a rollback.
 */
export function patchJob(present: JobSpec, bases: readonly Replay[], next: Replay): Patch {
  const contents = next.contents.filter((content) =>
    bases.some((base) => base.contents.every((each) => !same(each, content))),
  );
  const [changed, fields] = [new Set<string>(), new Set<string>()];
  const services = present.services.map((service) => {
    const [wanted, ...earlier] = [next, ...bases].map(({ spec }) =>
      spec.services.find(({ name }) => name === service.name),
    );
    const result = serviceSchema.parse(patched(service, earlier, wanted));
    const own = differingKeys(service, result);
    if (own.length > 0 || contents.some((it) => isUser(service, it))) changed.add(service.name);
    for (const field of own) fields.add(field);
    return result;
  });
  const used = contents.filter((it) => services.some((service) => isUser(service, it)));
  return { spec: { ...present, services }, contents: used, services: [...changed], fields };
}

/** Whether the job comes from other files than `bases`, as it does after a rollback. */
export function hasDrifted(present: JobSpec, bases: readonly Replay[], next: Replay): boolean {
  return present.services.some((service) => {
    const [wanted, ...earlier] = [next, ...bases].map(({ spec }) =>
      spec.services.find(({ name }) => name === service.name),
    );
    const changed = earlier.flatMap((base) => differingKeys(base ?? {}, wanted ?? {}));
    // A new list replaces the whole old one, so it could bring back other parts of its file.
    const keys = [
      "environment",
      "command",
      "entrypoint",
      ...changed.filter((key) => key === "ports" || key === "routes" || key === "health"),
    ];
    const pick = (each: object = {}): object =>
      Object.fromEntries(keys.map((key) => [key, fieldOf(each, key)]));
    return !isMixture(
      pick(service),
      earlier.map((base) => pick(base)),
    );
  });
}

function isMixture(present: unknown, bases: readonly unknown[]): boolean {
  if (bases.some((base) => same(base, present))) return true;
  if (!isObject(present) || !bases.every(isObject)) return false;
  return [present, ...bases]
    .flatMap((each) => Object.keys(each))
    .every((key) =>
      isMixture(
        fieldOf(present, key),
        bases.map((base) => fieldOf(base, key)),
      ),
    );
}

function patched(present: unknown, bases: readonly unknown[], next: unknown): unknown {
  if (bases.every((base) => same(base, next))) return present;
  if (!isObject(present) || !isObject(next) || !bases.every(isObject)) return next;
  const keys = new Set([present, next, ...bases].flatMap((each) => Object.keys(each)));
  const entries = [...keys].map((key): readonly [string, unknown] => [
    key,
    patched(
      fieldOf(present, key),
      bases.map((base) => fieldOf(base, key)),
      fieldOf(next, key),
    ),
  ]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

function differingKeys(a: object, b: object): readonly string[] {
  const keys = new Set([...Object.keys(a), ...Object.keys(b)]);
  return [...keys].filter((key) => !same(fieldOf(a, key), fieldOf(b, key)));
}

/** A variable may be called `constructor`. */
function fieldOf(record: object, key: string): unknown {
  return Object.getOwnPropertyDescriptor(record, key)?.value;
}

function isUser(service: ServiceSpec, { kind, name }: JobContent): boolean {
  return storedFiles(service).some((it) => !it.external && it.kind === kind && it.name === name);
}
