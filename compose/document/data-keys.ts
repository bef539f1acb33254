import { isEmpty, mapTree, textAt, type Tree, valueAt, withServices, withValue } from "./tree.ts";

/** The keys that protect data: in `x-orch` of a volume or mount, and in `x-orch.data`. */
export const PROTECTION_KEYS: readonly string[] = [
  "mirror",
  "copies",
  "every",
  "max_pause",
  "bandwidth",
  "recover",
  "backup",
  "snapshot",
];

export function hasProtection(mount: Tree): boolean {
  const orch = valueAt(mount, "x-orch");
  return orch !== null && PROTECTION_KEYS.some((key) => valueAt(orch, key) !== null);
}

/** Whether a section with keys about data has `recover: empty`, in its short or long form. */
export function hasEmptyStart(section: Tree): boolean {
  const recover = valueAt(section, "recover");
  return recover?.kind === "map"
    ? recover.entries.has("start")
    : textAt(section, "recover") === "empty";
}

/** Gives an included file's `x-orch.data` to its services, because its top level is dropped. */
export function withDataInServices(file: Tree): Tree {
  const top = valueAt(file, "x-orch");
  const data = top && valueAt(top, "data");
  if (data === null || isEmpty(data)) return file;
  return withServices(file, (_, service) => {
    const given = valueAt(service, "x-orch");
    const orch = given === null || isEmpty(given) ? mapTree(data.at, {}) : given;
    const own = valueAt(orch, "data");
    const both =
      own?.kind === "map" && data.kind === "map"
        ? {
            ...own,
            entries: new Map([
              ...[...data.entries].filter(([key]) => key === "backup" || !hasEmptyStart(own)),
              ...own.entries,
            ]),
          }
        : own;
    return withValue(
      service,
      "x-orch",
      withValue(orch, "data", both === null || isEmpty(both) ? data : both),
    );
  });
}
