import { posix } from "node:path";
import { withEnvFiles } from "./dotenv.ts";
import { withOuterValues } from "./environment.ts";
import { readEnvText, readText, type Files } from "./files.ts";
import { Extender } from "./extends.ts";
import { MAX_EXPANDED_CHARACTERS, MAX_FILE_BYTES, MAX_FILES } from "./limits.ts";
import { ROOT } from "./merge-rules.ts";
import { Merger } from "./merge.ts";
import { absolutePath, withAbsolutePaths, withBuildContexts, type Base } from "./paths.ts";
import type { Reading } from "./problem.ts";
import {
  describeTree,
  emptyTree,
  expandedSize,
  isEmpty,
  quote,
  type ScalarTree,
  textAt,
  type Tree,
  valueAt,
  withEntries,
} from "./tree.ts";
import { Interpolator, type Variables } from "./variables.ts";
import { parseTrees } from "./yaml-tree.ts";
import { withDataInServices } from "./data-keys.ts";

/** The context for resolving the relative paths and variables of a file. */
export interface Scope {
  /** Null for a file that came without its folder. */
  readonly base: Base | null;
  readonly variables: Variables;
  /** The files that include this one, beginning with the outermost. */
  readonly including: readonly string[];
}

/** Reads files, and everything that they include or extend. */
export class PartReader {
  readonly #files: Files;
  readonly #reading: Reading;
  readonly #interpolator: Interpolator;
  readonly #merger: Merger;
  #count = 0;

  constructor(files: Files, reading: Reading) {
    this.#files = files;
    this.#reading = reading;
    this.#interpolator = new Interpolator(reading);
    this.#merger = new Merger(reading);
  }

  /** Returns the content of one file, which consists of the given YAML documents. */
  part(documents: readonly Tree[], file: string, scope: Scope): Tree {
    const own = this.#resolved(documents, scope);
    const whole = this.#withIncludes(own, scope);
    const extender = new Extender(this.#merger, this.#reading, (path, keyPath) => {
      const trees = this.#read(path, keyPath);
      if (trees === null) return null;
      // As in Docker Compose, only the services of such a file count, and not what it includes.
      const folder = posix.dirname(path.source);
      const base = scope.base === null ? null : { ...scope.base, folder };
      return this.#resolved(trees, { ...scope, base });
    });
    return extender.extend(whole, file);
  }

  merge(parts: readonly Tree[]): Tree {
    const [first, ...more] = parts;
    if (first === undefined) return emptyTree({ file: "", line: 0, column: 0 });
    return more.reduce((whole, part) => this.#merger.merge(whole, part, ROOT), first);
  }

  /** Replaces variables, makes paths absolute, and merges the YAML documents of a file. */
  #resolved(trees: readonly Tree[], scope: Scope): Tree {
    const parts = trees.map((tree) => {
      const whole = this.#interpolator.replace(tree, scope.variables);
      if (expandedSize(whole) <= MAX_EXPANDED_CHARACTERS)
        return withAbsolutePaths(whole, scope.base, this.#reading);
      const message = `with aliases and variables, the file has more than ${String(MAX_EXPANDED_CHARACTERS)} characters`;
      this.#reading.problems.addTooLarge(tree.at, message);
      return emptyTree(tree.at);
    });
    return this.merge(parts);
  }

  #read(path: ScalarTree, keyPath: string): readonly Tree[] | null {
    const { problems } = this.#reading;
    this.#count += 1;
    if (this.#count > MAX_FILES) {
      const message = `the job has more than ${String(MAX_FILES)} files`;
      problems.addTooLarge(path.at, message);
      return null;
    }
    const text = readText(this.#files, path.source, MAX_FILE_BYTES);
    if (text.kind === "text")
      return parseTrees(text.text, this.#files.nameOf(path.source), this.#reading);
    problems.add(keyPath, path.at, text.message, text.hint);
    return null;
  }

  #withIncludes(own: Tree, scope: Scope): Tree {
    const include = valueAt(own, "include");
    if (include === null) return own;
    let whole = withEntries(own, (key, value) => (key === "include" ? null : value));
    if (include.kind !== "list") {
      const message = `must be a list, not ${describeTree(include)}`;
      if (!isEmpty(include))
        this.#reading.problems.add("include", include.at, message, "Write one `- path` per line.");
      return whole;
    }
    for (const [index, item] of include.items.entries()) {
      const part = this.#included(item, `include[${String(index)}]`, scope);
      if (part !== null) whole = this.#withImported(whole, part);
    }
    return whole;
  }

  #included(item: Tree, keyPath: string, scope: Scope): Tree | null {
    const { problems } = this.#reading;
    const { base } = scope;
    const paths = textsOf(item.kind === "map" ? valueAt(item, "path") : item);
    const [main] = paths;
    if (main === undefined) {
      const hint = "Write `- other/compose.yaml`, or `- path: other/compose.yaml`.";
      problems.add(keyPath, item.at, "names no file to include", hint);
      return null;
    }
    if (base === null) {
      const hint = "Send the file with `orch run`, or send the merged file.";
      problems.add(keyPath, item.at, "a node cannot read the files that are included", hint);
      return null;
    }
    const absolute = (path: ScalarTree): ScalarTree => ({
      ...path,
      source: absolutePath(path.source, base),
    });
    const files = paths.map(absolute);
    const mainPath = absolutePath(main.source, base);
    if (scope.including.includes(mainPath)) {
      const message = `${quote(main.source)} includes itself`;
      problems.add(keyPath, item.at, message, "Remove one of the two.");
      return null;
    }
    const directory = textAt(item, "project_directory");
    const folder = directory === null ? posix.dirname(mainPath) : absolutePath(directory, base);
    const envFiles = textsOf(valueAt(item, "env_file")).map(absolute);
    const inner: Scope = {
      base: { ...base, folder },
      variables: this.#includedVariables(envFiles, folder, keyPath, scope.variables),
      including: [...scope.including, mainPath],
    };
    const parts = files.flatMap((path) => {
      const trees = this.#read(path, keyPath);
      return trees === null ? [] : [this.part(trees, this.#files.nameOf(path.source), inner)];
    });
    const whole = withBuildContexts(withDataInServices(this.merge(parts)), inner.base);
    return withOuterValues(whole, inner.variables, this.#reading);
  }

  /**
   * Returns the variables for an included project. `env_file` defaults to the project's `.env`,
   * which may be missing. The variables of the including file take precedence.
   */
  #includedVariables(
    envFiles: readonly ScalarTree[],
    folder: string,
    keyPath: string,
    outer: Variables,
  ): Variables {
    const paths = envFiles.length === 0 ? [posix.join(folder, ".env")] : envFiles;
    const found = paths.flatMap((file) => {
      const path = typeof file === "string" ? file : file.source;
      const text = readEnvText(this.#files, path);
      if (text.kind === "text") return [{ name: this.#files.nameOf(path), text: text.text }];
      if (typeof file !== "string")
        this.#reading.problems.add(keyPath, file.at, text.message, text.hint);
      return [];
    });
    return withEnvFiles(found, outer, this.#reading);
  }

  /** Adds what an included file declares. Refuses a name that the including file uses too. */
  #withImported(whole: Tree, part: Tree): Tree {
    if (whole.kind !== "map" || part.kind !== "map") return whole;
    const entries = new Map(whole.entries);
    for (const [section, { keyAt, value }] of part.entries) {
      if (!["services", "networks", "volumes", "configs", "secrets"].includes(section)) continue;
      const own = entries.get(section)?.value;
      const names = new Map(own?.kind === "map" ? own.entries : []);
      for (const [name, entry] of value.kind === "map" ? value.entries : []) {
        const other = names.get(name);
        if (other !== undefined) {
          const where = `${entry.keyAt.file}:${String(entry.keyAt.line)}`;
          const message = `the included file has the same name, in ${where}`;
          const hint =
            "Remove or rename one. To change what is included, use a second file with -f.";
          this.#reading.problems.add(`${section}.${name}`, other.keyAt, message, hint);
        }
        names.set(name, other ?? entry);
      }
      const at = own?.at ?? value.at;
      entries.set(section, { keyAt, value: { kind: "map", entries: names, at } });
    }
    return { ...whole, entries };
  }
}

/** Returns the texts of a single value or of a list. */
function textsOf(tree: Tree | null): readonly ScalarTree[] {
  const items = tree?.kind === "list" ? tree.items : [tree];
  return items.flatMap((item) =>
    item?.kind === "scalar" && typeof item.value === "string" ? [item] : [],
  );
}
