import type { Reading } from "./problem.ts";
import {
  joinPath,
  quote,
  valueAt,
  textTree,
  withEntries,
  withValue,
  type MapEntry,
  type MapTree,
  type Tree,
} from "./tree.ts";

/**
 * Leaves out the services whose profiles are all inactive, with a warning that names them. The
 * profile `*` makes all services active. Refuses an active service that needs an inactive service.
 */
export function withProfiles(root: Tree, active: readonly string[], reading: Reading): Tree {
  return withEntries(root, (section, services) => {
    if (section !== "services" || services.kind !== "map") return services;
    const inactive = new Map<string, readonly string[]>();
    for (const [name, { value }] of services.entries) {
      const profiles = profilesOf(value);
      const isActive =
        profiles.length === 0 || profiles.some((profile) => active.includes(profile));
      if (!isActive && !active.includes("*")) inactive.set(name, profiles);
    }
    const [first] = inactive;
    if (first === undefined) return withEntries(services, (_, service) => withoutProfiles(service));
    const names = [...inactive.keys()].join(", ");
    const hint = `Use --profile ${first[1][0] ?? ""} to run ${inactive.size === 1 ? "it" : "them"} too.`;
    const message = `left out because of the profiles: ${names}`;
    const at = services.entries.get(first[0])?.keyAt ?? services.at;
    reading.warnings.add("services", at, message, hint);
    return withEntries(services, (name, service) =>
      inactive.has(name)
        ? null
        : withoutInactive(withoutProfiles(service), `services.${name}`, inactive, reading),
    );
  });
}

/** Nodes that do not know this key ignore it, as they do with any other `x-` key. */
const INACTIVE_KEY = "x-inactive-services";

/** Returns the services of `root` that `withProfiles` has left out of `chosen`. */
export function leftOut(root: Tree, chosen: Tree): readonly string[] {
  const [all, active] = [root, chosen].map((tree) => valueAt(tree, "services"));
  if (all?.kind !== "map" || active?.kind !== "map") return [];
  return [...all.entries.keys()].filter((name) => !active.entries.has(name));
}

/** Names the inactive services in a document, so that its deployment does not remove them. */
export function withInactive(document: Tree, names: readonly string[]): Tree {
  if (names.length === 0) return document;
  const items = names.map((name) => textTree(name, document.at));
  return withValue(document, INACTIVE_KEY, { kind: "list", items, at: document.at });
}

export function inactiveOf(document: Tree): readonly string[] {
  return textsOf(valueAt(document, INACTIVE_KEY));
}

function profilesOf(service: Tree): readonly string[] {
  return textsOf(valueAt(service, "profiles"));
}

function textsOf(list: Tree | null): readonly string[] {
  const items = list?.kind === "list" ? list.items : [];
  return items.flatMap((item) => (item.kind === "scalar" ? [item.source] : []));
}

function withoutProfiles(service: Tree): Tree {
  return withEntries(service, (key, value) => (key === "profiles" ? null : value));
}

/** Checks what a service needs, and removes its optional dependencies on inactive services. */
function withoutInactive(
  service: Tree,
  path: string,
  inactive: ReadonlyMap<string, readonly string[]>,
  reading: Reading,
): Tree {
  const refuse = (name: string, key: string, { at }: Tree): void => {
    const [profile = ""] = inactive.get(name) ?? [];
    const message = `needs the service ${quote(name)}, whose profile is not active`;
    reading.problems.add(joinPath(path, key), at, message, `Use --profile ${profile}.`);
  };
  return withEntries(service, (key, value) => {
    for (const { name, tree } of namedServices(key, value))
      if (inactive.has(name)) refuse(name, key, tree);
    if (key !== "depends_on" || value.kind !== "map") return value;
    return withEntries(value, (name, dependency) =>
      inactive.has(name) && isOptional(dependency) ? null : dependency,
    );
  });
}

interface NamedService {
  readonly name: string;
  readonly tree: Tree;
}

/** Returns the services that a service requires through this key. */
function namedServices(key: string, value: Tree): readonly NamedService[] {
  if (key === "depends_on" && value.kind === "map") return requiredOf(value);
  if (key === "build") {
    const contexts = valueAt(value, "additional_contexts");
    return [...(contexts?.kind === "map" ? contexts.entries.values() : [])].flatMap((each) =>
      namedServices("additional_contexts", each.value),
    );
  }
  if (
    ["additional_contexts", "network_mode", "ipc", "pid"].includes(key) &&
    value.kind === "scalar"
  ) {
    const [kind, name] = value.source.split(":");
    return kind === "service" && name !== undefined ? [{ name, tree: value }] : [];
  }
  if (!["depends_on", "links", "volumes_from"].includes(key) || value.kind !== "list") return [];
  return value.items.flatMap((tree) =>
    tree.kind === "scalar" ? [{ name: tree.source.split(":")[0] ?? "", tree }] : [],
  );
}

function requiredOf({ entries }: MapTree): readonly NamedService[] {
  return [...entries]
    .filter(([, { value }]: readonly [string, MapEntry]) => !isOptional(value))
    .map(([name, { value }]) => ({ name, tree: value }));
}

function isOptional(dependency: Tree): boolean {
  const required = valueAt(dependency, "required");
  return required?.kind === "scalar" && required.source === "false";
}
