import { posix } from "node:path";
import {
  isRelativePath,
  noteUnknownOptions,
  PROPAGATIONS,
  splitMount,
  type ShortMount,
} from "./mount.ts";
import type { Reading } from "./problem.ts";
import { settingsOf } from "./settings.ts";
import {
  quote,
  textAt,
  textTree,
  valueAt,
  withEntries,
  withServices,
  withValue,
  type MapEntry,
  type ScalarTree,
  type Tree,
} from "./tree.ts";
import { isWindowsPath, WINDOWS_HINT, windowsMessage } from "./windows-paths.ts";

/** From where the relative paths of a file start. */
export interface Base {
  /** An absolute path. */
  readonly folder: string;
  readonly home: string;
}

/** Makes a path absolute. `~/x` is in the home folder. */
export function absolutePath(path: string, { folder, home }: Base): string {
  const full = path.startsWith("~") ? posix.join(home, path.slice(1)) : posix.resolve(folder, path);
  return full.length > 1 ? full.replace(/\/+$/, "") : full;
}

/** Whether the context of a build is a URL, a Git repository, an image or a service. */
export function isRemoteContext(context: string): boolean {
  return /^(?:[a-z][a-z\d+-]*:\/\/|[\w.-]+@[\w.-]+:|github\.com\/|service:)/.test(context);
}

/** Gives each build without a context the folder of its project. */
export function withBuildContexts(root: Tree, base: Base | null): Tree {
  if (base === null) return root;
  const completed = (key: string, value: Tree): Tree => {
    const context = valueAt(value, "context");
    const isMissing = context === null || (context.kind === "scalar" && !context.value);
    return key === "build" && isMissing
      ? withValue(value, "context", textTree(base.folder, value.at))
      : value;
  };
  return withServices(root, (_, service) => withEntries(service, completed));
}

/**
 * Makes the relative paths of a file absolute. If the file came without a folder, `base` is null
 * and relative paths are reported as problems. Converts mounts from the short to the long notation,
 * because a folder may have a colon in its name.
 */
export function withAbsolutePaths(tree: Tree, base: Base | null, reading: Reading): Tree {
  const resolver = new Resolver(base, reading);
  return withEntries(tree, (section, value) =>
    withEntries(value, (name, part) => {
      const path = `${section}.${name}`;
      if (section === "services") return resolver.service(part, path);
      if (section === "volumes") return resolver.device(part, path);
      const hasFile = section === "configs" || section === "secrets";
      return hasFile ? resolver.at(part, "file", path) : part;
    }),
  );
}

class Resolver {
  readonly #base: Base | null;
  readonly #reading: Reading;

  constructor(base: Base | null, reading: Reading) {
    this.#base = base;
    this.#reading = reading;
  }

  service(service: Tree, path: string): Tree {
    return withEntries(service, (key, value) => {
      const inner = `${path}.${key}`;
      if (key === "extends") return this.at(value, "file", inner);
      if (key === "build") return this.#build(value, inner);
      if (key === "env_file" || key === "label_file") return this.#envFiles(value, inner);
      if (key !== "volumes" || value.kind !== "list") return value;
      const items = value.items.map((item, index) =>
        this.#mount(item, `${inner}[${String(index)}]`),
      );
      return { ...value, items };
    });
  }

  /** A volume of the driver `local` can be a folder of the machine. */
  device(volume: Tree, path: string): Tree {
    return withEntries(volume, (key, options) =>
      key === "driver_opts" && textAt(options, "o")?.split(",").includes("bind") === true
        ? this.at(options, "device", `${path}.${key}`)
        : options,
    );
  }

  /** Makes the path at a key of a map absolute. */
  at(tree: Tree, key: string, path: string): Tree {
    return withEntries(tree, (name, value) =>
      name === key ? this.#path(value, `${path}.${name}`) : value,
    );
  }

  /** Also writes the short notation as a map, so that a later file can add keys to it. */
  #build(tree: Tree, path: string): Tree {
    // A node builds nothing, so it does not need the paths.
    if (this.#base === null) return tree;
    const isShort = tree.kind === "scalar" && typeof tree.value === "string" && tree.value !== "";
    const build = isShort
      ? withValue({ kind: "map", entries: new Map(), at: tree.at }, "context", tree)
      : tree;
    const context = (value: Tree): Tree =>
      value.kind === "scalar" && isRemoteContext(value.source) ? value : this.#path(value, path);
    return withEntries(build, (key, value) => {
      if (key === "context") return context(value);
      if (key !== "ssh" && key !== "additional_contexts") return value;
      const isOne = value.kind === "scalar" && typeof value.value === "string";
      const list: Tree = isOne ? { kind: "list", items: [value], at: value.at } : value;
      const settings = settingsOf(this.#reading, list, `${path}.${key}`);
      return withEntries(settings, (_, each) => context(each));
    });
  }

  #envFiles(tree: Tree, path: string): Tree {
    if (tree.kind === "map") return this.at(tree, "path", path);
    if (tree.kind === "scalar") return this.#path(tree, path);
    const items = tree.items.map((item, index) => {
      const inner = `${path}[${String(index)}]`;
      return item.kind === "map" ? this.at(item, "path", inner) : this.#path(item, inner);
    });
    return { ...tree, items };
  }

  #mount(item: Tree, path: string): Tree {
    if (item.kind === "map") {
      return textAt(item, "type") === "bind" ? this.at(item, "source", path) : item;
    }
    const mount =
      item.kind === "scalar" && typeof item.value === "string" ? splitMount(item.value) : null;
    const from = mount?.source ?? null;
    if (item.kind !== "scalar" || mount === null || from === null || !isRelativePath(from))
      return item;
    const source = this.#path(textTree(from, item.at), path);
    return this.#base === null ? item : longMount(mount, source, item, path, this.#reading);
  }

  #path(tree: Tree, path: string): Tree {
    if (tree.kind !== "scalar" || typeof tree.value !== "string") return tree;
    const written = tree.value;
    if (written === "" || written.startsWith("/")) return tree;
    if (this.#base === null) {
      const [message, hint] = isWindowsPath(written)
        ? [windowsMessage(written), WINDOWS_HINT]
        : [
            `${quote(written)} is relative, but the file came without its folder`,
            "Write an absolute path, or send the file with `orch run`.",
          ];
      this.#reading.problems.addUnreadable(path, tree.at, message, hint);
      return tree;
    }
    const absolute = absolutePath(written, this.#base);
    return { ...tree, value: absolute, source: absolute, relative: written };
  }
}

/** Writes a mount of a folder or file in the long notation. */
function longMount(
  mount: ShortMount,
  source: Tree,
  { at }: ScalarTree,
  path: string,
  reading: Reading,
): Tree {
  const bind = new Map([["create_host_path", true as string | boolean]]);
  let isReadOnly = false;
  for (const option of mount.options) {
    if (option === "ro") isReadOnly = true;
    else if (option === "z" || option === "Z") bind.set("selinux", option);
    else if (PROPAGATIONS.some((mode) => mode === option)) bind.set("propagation", option);
  }
  noteUnknownOptions(mount.options, { path, at }, reading);
  const scalar = (value: string | boolean): ScalarTree => ({
    ...textTree(String(value), at),
    value,
  });
  const map = (pairs: readonly (readonly [string, Tree])[]): Tree => ({
    kind: "map",
    entries: new Map(pairs.map(([key, value]): [string, MapEntry] => [key, { keyAt: at, value }])),
    at,
  });
  return map([
    ["type", scalar("bind")],
    ["source", source],
    ["target", scalar(mount.target)],
    ...(isReadOnly || mount.options.includes("rw")
      ? [["read_only", scalar(isReadOnly)] as const]
      : []),
    ["bind", map([...bind].map(([key, value]) => [key, scalar(value)] as const))],
  ]);
}
