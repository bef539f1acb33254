import { isObject } from "../../lib/json.ts";
import { CONTAINER_ROWS } from "./container.ts";
import type { Row, Rows } from "./row.ts";
import { SERVICE_ROWS } from "./service.ts";
import { type DockerSpec, dockerSpecSchema } from "./shape.ts";
import { TASK_ROWS } from "./task.ts";

/** A row that knows its place in the spec. */
export interface PlacedRow extends Row<DockerSpec> {
  /** Such as `TaskTemplate.Resources`. */
  readonly path: string;
}

/** All fields that are translated. names.ts and refused.ts have the others. */
export const TABLE: readonly PlacedRow[] = [
  ...placed(
    "TaskTemplate.ContainerSpec.",
    CONTAINER_ROWS,
    (spec) => spec.TaskTemplate.ContainerSpec,
  ),
  ...placed("TaskTemplate.", TASK_ROWS, (spec) => spec.TaskTemplate),
  ...placed("", SERVICE_ROWS, (spec) => spec),
];

function placed<Section>(
  prefix: string,
  rows: Rows<Section>,
  sectionOf: (spec: DockerSpec) => NoInfer<Section>,
): readonly PlacedRow[] {
  const all: PlacedRow[] = [];
  for (const key in rows) {
    const read: PlacedRow["read"] = (spec, context) =>
      rows[key].read(sectionOf(spec)[key], context);
    all.push({ ...rows[key], path: prefix + key, read });
  }
  return all;
}

export function valueAt(root: unknown, path: string): unknown {
  return path.split(".").reduce((value, key) => (isObject(value) ? value[key] : undefined), root);
}

/** Returns a copy with another value at the path. Adds the missing objects on the way. */
export function withValue(root: unknown, path: string, value: unknown): unknown {
  const [key = "", ...rest] = path.split(".");
  const fields = isObject(root) ? root : {};
  return {
    ...fields,
    [key]: rest.length === 0 ? value : withValue(fields[key], rest.join("."), value),
  };
}

/** Returns a spec with other values at these paths. The values must have Docker's types. */
export function withValues(
  spec: unknown,
  values: readonly (readonly [path: string, value: unknown])[],
): DockerSpec {
  // Each request sets all rows several times, so each object is copied only once.
  const copies = new Set<unknown>();
  const isCopy = (value: unknown): value is Record<string, unknown> => copies.has(value);
  const copyOf = (value: unknown): Record<string, unknown> => {
    if (isCopy(value)) return value;
    const copy = isObject(value) ? { ...value } : {};
    copies.add(copy);
    return copy;
  };
  const root = copyOf(spec);
  for (const [path, value] of values) {
    const keys = path.split(".");
    const last = keys.pop() ?? "";
    keys.reduce((parent, key) => (parent[key] = copyOf(parent[key])), root)[last] = value;
  }
  return dockerSpecSchema.parse(root);
}
