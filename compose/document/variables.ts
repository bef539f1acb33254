import { interpolate } from "./interpolate.ts";
import { MAX_EXPANDED_CHARACTERS } from "./limits.ts";
import type { Reading } from "./problem.ts";
import { joinPath, type MapEntry, type ScalarTree, type Tree } from "./tree.ts";

/** The values of variables by name. */
export type Variables = Readonly<Record<string, string>>;

/** Returns the value of a variable, or null if it is not set. */
export function valueOf(variables: Variables, name: string): string | null {
  // Object.hasOwn ignores inherited properties, so that `constructor` is a normal variable.
  return Object.hasOwn(variables, name) ? (variables[name] ?? null) : null;
}

/** Replaces the variables in the texts of several trees. Warns once about each missing variable. */
export class Interpolator {
  readonly #reading: Reading;
  readonly #warned = new Set<string>();
  #characters = 0;

  constructor(reading: Reading) {
    this.#reading = reading;
  }

  /**
   * Replaces the variables in the tree's values. Keys are not interpolated. Invalid text under an
   * `x-` key is left unchanged, because it is either unused or used only through an alias.
   */
  replace(tree: Tree, variables: Variables): Tree {
    return new Replacement(variables, this).tree(tree, { path: "", depth: 0, isStrict: true });
  }

  /**
   * Returns null if the text is not valid. This is reported as a problem only if `place` is strict.
   */
  text(tree: ScalarTree, written: string, variables: Variables, place: Place): Tree | null {
    const { problems, warnings } = this.#reading;
    const room = MAX_EXPANDED_CHARACTERS - this.#characters;
    const result = interpolate(written, variables, room);
    if (result.kind === "too-long") {
      const message = `with variables, the files have more than ${String(MAX_EXPANDED_CHARACTERS)} characters`;
      problems.addTooLarge(tree.at, message);
      return null;
    }
    if (result.kind === "bad") {
      if (place.isStrict) problems.addUnreadable(place.path, tree.at, result.message, result.hint);
      return null;
    }
    const { text, substituted } = result;
    if (substituted) this.#characters += text.length;
    if (text.includes("\0") || !text.isWellFormed()) {
      const message = "a variable has a NUL character or invalid Unicode";
      problems.addUnreadable(place.path, tree.at, message, "Remove it.");
    }
    for (const name of place.isStrict ? result.unset : []) {
      if (this.#warned.has(name)) continue;
      this.#warned.add(name);
      const hint = `Set ${name}, or write \${${name}:-default}.`;
      const message = `the variable ${name} is not set, so its value is empty`;
      warnings.add(place.path, tree.at, message, hint);
    }
    return { ...tree, value: text, source: text, untyped: substituted };
  }
}

interface Place {
  readonly path: string;
  readonly depth: number;
  readonly isStrict: boolean;
}

/** Replaces the variables of one tree. Aliases still share their tree in the result. */
class Replacement {
  readonly #variables: Variables;
  readonly #interpolator: Interpolator;
  readonly #strict = new Map<Tree, Tree>();
  readonly #lenient = new Map<Tree, Tree>();

  constructor(variables: Variables, interpolator: Interpolator) {
    this.#variables = variables;
    this.#interpolator = interpolator;
  }

  tree(tree: Tree, place: Place): Tree {
    const done = place.isStrict ? this.#strict : this.#lenient;
    const known = done.get(tree);
    if (known !== undefined) return known;
    const result = this.#content(tree, place);
    done.set(tree, result);
    return result;
  }

  #content(tree: Tree, place: Place): Tree {
    const { path, isStrict } = place;
    const depth = place.depth + 1;
    if (tree.kind === "scalar") {
      if (typeof tree.value !== "string" || !tree.value.includes("$")) return tree;
      return this.#interpolator.text(tree, tree.value, this.#variables, place) ?? tree;
    }
    if (tree.kind === "list") {
      const items = tree.items.map((item, index) =>
        this.tree(item, { path: `${path}[${String(index)}]`, depth, isStrict }),
      );
      return { ...tree, items };
    }
    const entries = new Map<string, MapEntry>();
    for (const [key, entry] of tree.entries) {
      const inner = { path: joinPath(path, key), depth, isStrict: isStrict && !isFree(key, place) };
      entries.set(key, { ...entry, value: this.tree(entry.value, inner) });
    }
    return { ...tree, entries };
  }
}

/** Whether the key is user-defined: `x-…` at the top level of the file or in a service. */
function isFree(key: string, { depth }: Place): boolean {
  return key.startsWith("x-") && key !== "x-orch" && (depth === 0 || depth === 2);
}
