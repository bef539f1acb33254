import { posix } from "node:path";
import type { Seed } from "../../state/tasks/seeds.ts";
import type { Problem } from "./problem.ts";
import { staysBecause, travelMark, writtenPaths } from "./travelling-files.ts";
import { mapTree, textAt, textTree, type Tree, valueAt, withEntries, withValue } from "./tree.ts";

/* Finds the relative paths that are still mounts of a document, and gives them their place. */

export interface RelativeMount {
  readonly service: string;
  readonly target: string;
  /** As the file has it. */
  readonly written: string;
  /** Like `relative` in a job's spec. */
  readonly relative: string;
  /** The absolute path on this machine. */
  readonly path: string;
  /** Why a copy would not do. Null if it would. */
  readonly stays: ReturnType<typeof staysBecause>;
  /** Whether the file says `x-orch: {travel: true}`. */
  readonly mustTravel: boolean;
  /** Whether the file says `create_host_path: false`. */
  readonly mustExist: boolean;
  /** The value of `x-orch.copy`. */
  readonly copy: string | null;
  readonly tree: Tree;
}

/** `content` is the key of an artifact, and `source` a path on a node. Null drops the mount. */
export type Place =
  | null
  | { readonly content: string }
  | { readonly source: string; readonly seed: Seed | null };

/** Shared mounts, whose path all nodes have, count only `withShared`. */
export function relativeMounts(root: Tree, withShared: boolean = false): readonly RelativeMount[] {
  const services = valueAt(root, "services");
  const writes = writtenPaths(root);
  return [...(services?.kind === "map" ? services.entries : [])].flatMap(([service, { value }]) =>
    itemsAt(value, "volumes").flatMap((tree) => {
      const [source, target] = [valueAt(tree, "source"), textAt(tree, "target")];
      if (source?.kind !== "scalar" || source.relative === undefined || target === null) return [];
      const shared = valueAt(valueAt(tree, "x-orch") ?? source, "shared");
      if (!withShared && shared?.kind === "scalar" && String(shared.value) === "true") return [];
      const mustTravel = travelMark(tree) === true;
      // Such a mount expects disks to appear below it.
      const spreads = /slave|shared/.test(
        textAt(valueAt(tree, "bind") ?? source, "propagation") ?? "",
      );
      const creates = valueAt(valueAt(tree, "bind") ?? source, "create_host_path");
      const stays =
        staysBecause(tree, source.source, writes) ?? (spreads && !mustTravel ? "changes" : null);
      return {
        service,
        target,
        written: source.relative,
        relative: posix.join(source.relative, "."),
        path: source.source,
        stays,
        mustTravel,
        copy: textAt(valueAt(tree, "x-orch") ?? source, "copy"),
        mustExist: creates?.kind === "scalar" && String(creates.value) === "false",
        tree,
      };
    }),
  );
}

export function problemAtMount(
  { service, tree }: RelativeMount,
  message: string,
  hint: string,
): Problem {
  const { at } = valueAt(tree, "source") ?? tree;
  return { path: `services.${service}.volumes`, ...at, message, hint };
}

/** Moves the mounts that have a content to `x-orch.folders`. Others get their source and seed. */
export function withPlaces(root: Tree, places: ReadonlyMap<RelativeMount, Place>): Tree {
  const change = (name: string, service: Tree): Tree => {
    const own = [...places].filter(([mount]) => mount.service === name);
    if (own.length === 0) return service;
    const folders = new Map<string, Tree>();
    const seeds = new Map<string, Tree>();
    const items = itemsAt(service, "volumes").flatMap((tree) => {
      const [mount, place] = own.find(([each]) => each.tree === tree) ?? [];
      if (mount === undefined || place === undefined) return tree;
      if (place === null) return [];
      const text = (value: string): Tree => textTree(value, tree.at);
      if ("source" in place) {
        const fields = Object.entries(place.seed ?? {}).flatMap(([key, value]) =>
          value === undefined ? [] : [[key, text(value)] as const],
        );
        if (place.seed) seeds.set(place.seed.path, mapTree(tree.at, Object.fromEntries(fields)));
        const source = { ...textTree(place.source, tree.at), relative: mount.written };
        return withEntries(tree, (key, value) => (key === "source" ? source : value));
      }
      const [source, target] = [text(mount.written), text(mount.target)];
      const folder = mapTree(tree.at, { source, target, content: text(place.content) });
      folders.set(`${mount.path}\0${mount.target}`, folder);
      return [];
    });
    const rest = withEntries(service, (key, value) => {
      if (key !== "volumes") return value;
      return items.length === 0 ? null : { kind: "list", items, at: value.at };
    });
    const withFolders = withOrchItems(rest, "folders", [...folders.values()]);
    return withOrchItems(withFolders, "seeds", [...seeds.values()]);
  };
  return withEntries(root, (key, value) =>
    key === "services" ? withEntries(value, change) : value,
  );
}

/** Adds items to a list under the service's `x-orch`. */
function withOrchItems(service: Tree, key: string, added: readonly Tree[]): Tree {
  if (added.length === 0) return service;
  const { at } = service;
  const given = valueAt(service, "x-orch");
  const orch = given?.kind === "map" ? given : mapTree(at, {});
  const list: Tree = { kind: "list", items: [...itemsAt(orch, key), ...added], at };
  return withValue(service, "x-orch", withValue(orch, key, list));
}

function itemsAt(tree: Tree, key: string): readonly Tree[] {
  const list = valueAt(tree, key);
  return list?.kind === "list" ? list.items : [];
}
