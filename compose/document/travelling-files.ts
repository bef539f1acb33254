import { packFolder, type PackedFile } from "../../lib/bytes/packed-folder.ts";
import { MAX_CONTENT_BYTES, MAX_PRIVATE_BYTES } from "./limits.ts";
import type { Position } from "./problem.ts";
import {
  mapTree,
  textAt,
  textTree,
  valueAt,
  withEntries,
  type ListTree,
  type MapTree,
  type ScalarTree,
  type Tree,
} from "./tree.ts";
import { hasProtection } from "./data-keys.ts";

/**
 * How many bytes of files may travel with one job. The log entry with the job must have room for
 * them. Further files stay where they are.
 */
const MAX_TRAVELLING_BYTES = 2_000_000;

interface Owned {
  readonly uid: number;
  readonly gid: number;
  readonly mode: number;
}

/** The result of reading a path on the machine that has the Compose files. */
export type FoundPath =
  | (Owned & { readonly kind: "file"; readonly bytes: Uint8Array })
  | (Owned & { readonly kind: "folder"; readonly files: readonly PackedFile[] })
  /**
   * The path is missing, exceeds the size limit, or contains something other than files and
   * folders.
   */
  | { readonly kind: "other" };

/** Reads a file or a whole folder, unless it has more than `maxBytes`. Must not throw. */
export type LookAt = (path: string, maxBytes: number) => FoundPath;

type Section = "configs" | "secrets";
const SECTIONS: readonly Section[] = ["configs", "secrets"];

/** A small file or folder that was converted into a top-level config or secret. */
interface Travelling extends Owned {
  readonly section: Section;
  readonly name: string;
  readonly definition: Tree;
}

/**
 * Turns read-only mounts of small files and folders into configs, so that the service can run on
 * every node. This applies only to paths that were relative in the Compose file. Content that is
 * not world-readable, such as a private key, becomes a secret. All other mounts stay unchanged. A
 * path that any service writes to also stays a mount, because a copy would never get the changes.
 * So do the mounts in `live`.
 */
export function withTravellingFiles(root: Tree, lookAt: LookAt, live: readonly Tree[] = []): Tree {
  const cargo = new Cargo(root, lookAt);
  const changed = withEntries(root, (section, value) =>
    section === "services" ? withEntries(value, (_, service) => cargo.load(service, live)) : value,
  );
  if (changed.kind !== "map") return changed;
  return SECTIONS.reduce<MapTree>(
    (tree, section) => withItems(tree, section, cargo.definitions(section)),
    changed,
  );
}

class Cargo {
  readonly #lookAt: LookAt;
  /** The names of all configs and secrets so far. */
  readonly #names: Set<string>;
  readonly #byPath = new Map<string, Travelling | null>();
  readonly #written: readonly string[];
  #leftBytes = MAX_TRAVELLING_BYTES;

  constructor(root: Tree, lookAt: LookAt) {
    const declared = SECTIONS.map((section) => valueAt(root, section));
    this.#lookAt = lookAt;
    this.#written = writtenPaths(root);
    this.#names = new Set(
      declared.flatMap((files) => (files?.kind === "map" ? [...files.entries.keys()] : [])),
    );
  }

  load(service: Tree, live: readonly Tree[]): Tree {
    const volumes = valueAt(service, "volumes");
    if (service.kind !== "map" || volumes?.kind !== "list") return service;
    const grants: Readonly<Record<Section, Tree[]>> = { configs: [], secrets: [] };
    const staying = volumes.items.filter((mount) => {
      const file = live.includes(mount) ? null : this.#fileOf(mount);
      if (file !== null) grants[file.section].push(grantOf(file, mount));
      return file === null;
    });
    if (staying.length === volumes.items.length) return service;
    const entries = new Map(service.entries);
    for (const section of SECTIONS) {
      if (grants[section].length === 0) continue;
      const known = valueAt(service, section);
      const items = [...(known?.kind === "list" ? known.items : []), ...grants[section]];
      const value: ListTree = { kind: "list", items, at: volumes.at };
      entries.set(section, { keyAt: volumes.at, value });
    }
    if (staying.length === 0) entries.delete("volumes");
    else entries.set("volumes", { keyAt: volumes.at, value: { ...volumes, items: staying } });
    return { ...service, entries };
  }

  definitions(section: Section): readonly (readonly [string, Tree])[] {
    return [...this.#byPath.values()].flatMap((file) =>
      file?.section === section ? [[file.name, file.definition] as const] : [],
    );
  }

  #fileOf(mount: Tree): Travelling | null {
    const source = valueAt(mount, "source");
    if (textAt(mount, "type") !== "bind" || source?.kind !== "scalar") return null;
    if (source.relative === undefined || typeof source.value !== "string") return null;
    if (staysBecause(mount, source.value, this.#written) !== null) return null;
    const known = this.#byPath.get(source.value);
    if (known !== undefined) return known;
    const file = this.#read(source.value, source.relative, source.at);
    this.#byPath.set(source.value, file);
    return file;
  }

  #read(path: string, written: string, at: Position): Travelling | null {
    const found = this.#lookAt(path, Math.min(this.#leftBytes, MAX_CONTENT_BYTES));
    if (found.kind === "other") return null;
    const isFolder = found.kind === "folder";
    const bytes = isFolder ? Buffer.from(packFolder(found.files)) : found.bytes;
    const section = isPrivate(found) ? "secrets" : "configs";
    const maxBytes = section === "secrets" ? MAX_PRIVATE_BYTES : MAX_CONTENT_BYTES;
    if (bytes.length > Math.min(this.#leftBytes, maxBytes)) return null;
    this.#leftBytes -= bytes.length;
    const folder: ScalarTree = { ...textTree("true", at), value: true };
    const definition = mapTree(at, {
      content_base64: textTree(Buffer.from(bytes).toString("base64"), at),
      ...(isFolder && { "x-orch": mapTree(at, { folder }) }),
    });
    const { uid, gid, mode } = found;
    return { section, name: this.#newName(written), definition, uid, gid, mode };
  }

  /** Makes the name of a config from a path, so that `orch config ls` shows where it came from. */
  #newName(written: string): string {
    const plain = written.replace(/^[./~]+/, "").replaceAll(/[^\w.-]+/g, "_");
    const base = plain.slice(0, 50).replace(/^[^A-Za-z0-9]+/, "") || "files";
    let name = base;
    for (let n = 2; this.#names.has(name); n++) name = `${base}_${String(n)}`;
    this.#names.add(name);
    return name;
  }
}

/** Says why a copy cannot replace the mount of `path`. `written` comes from `writtenPaths`. */
export function staysBecause(
  mount: Tree,
  path: string,
  written: readonly string[],
): "writable" | "changes" | null {
  if (!isReadOnly(mount)) return "writable";
  // The reader of the job must see such a mount to refuse its keys.
  if (hasProtection(mount)) return "changes";
  const isWritten = written.some((other) => isWithin(path, other) || isWithin(other, path));
  return (travelMark(mount) ?? !isWritten) ? null : "changes";
}

/** The value of a mount's `x-orch.travel`. Null if it has none. */
export function travelMark(mount: Tree): boolean | null {
  const orch = valueAt(mount, "x-orch");
  const mark = orch && valueAt(orch, "travel");
  return mark?.kind === "scalar" ? String(mark.value) === "true" : null;
}

function isReadOnly(mount: Tree): boolean {
  const readOnly = valueAt(mount, "read_only");
  return readOnly?.kind === "scalar" && String(readOnly.value) === "true";
}

function isWithin(path: string, folder: string): boolean {
  return `${path}/`.startsWith(`${folder}/`);
}

/** Returns the relative paths that some service may write to, as absolute paths. */
export function writtenPaths(root: Tree): readonly string[] {
  const services = valueAt(root, "services");
  return [...(services?.kind === "map" ? services.entries.values() : [])].flatMap(({ value }) => {
    const volumes = valueAt(value, "volumes");
    return (volumes?.kind === "list" ? volumes.items : []).flatMap((mount) => {
      const source = valueAt(mount, "source");
      const isRelative = source?.kind === "scalar" && source.relative !== undefined;
      return isRelative && !isReadOnly(mount) ? [source.source] : [];
    });
  });
}

/** Whether any of the files or folders is not world-readable. */
function isPrivate(found: Exclude<FoundPath, { kind: "other" }>): boolean {
  const modes = found.kind === "folder" ? found.files.map(({ mode }) => mode) : [];
  return [found.mode, ...modes].some((mode) => (mode & 0o004) === 0);
}

/** The entry that replaces a mount. It goes under the service's `configs` or `secrets`. */
function grantOf({ name, uid, gid, mode }: Travelling, mount: Tree): Tree {
  const { at } = mount;
  return mapTree(at, {
    source: textTree(name, at),
    target: valueAt(mount, "target") ?? textTree("", at),
    uid: textTree(String(uid), at),
    gid: textTree(String(gid), at),
    mode: textTree(mode.toString(8).padStart(4, "0"), at),
  });
}

/** Adds entries to a section of the document, which need not exist. */
function withItems(
  root: MapTree,
  section: string,
  added: readonly (readonly [string, Tree])[],
): MapTree {
  if (added.length === 0) return root;
  const old = root.entries.get(section)?.value;
  const entries = new Map(old?.kind === "map" ? old.entries : []);
  for (const [key, value] of added) entries.set(key, { keyAt: value.at, value });
  const value: MapTree = { kind: "map", entries, at: old?.at ?? root.at };
  return { ...root, entries: new Map([...root.entries, [section, { keyAt: value.at, value }]]) };
}
