import { unreachable } from "../../lib/assert.ts";
import { withoutReplaced } from "./identity.ts";
import { MAX_EXPANDED_CHARACTERS } from "./limits.ts";
import { identityOf, placeUnder, ROOT, ruleOf, type Place } from "./merge-rules.ts";
import type { Position, Reading } from "./problem.ts";
import { settingsOf, settingText } from "./settings.ts";
import {
  emptyTree,
  isEmpty,
  joinPath,
  textAt,
  textTree,
  withEntries,
  type ListTree,
  type MapEntry,
  type MapTree,
  type Tree,
} from "./tree.ts";
import { valueText } from "./scalar.ts";

/** Merges files, and services that extend others, by the rules of Docker Compose. */
export class Merger {
  readonly #reading: Reading;
  #steps = 0;

  constructor(reading: Reading) {
    this.#reading = reading;
  }

  /** Returns `base` with the changes of `over`. Both are the value of the key at `place`. */
  merge(base: Tree, over: Tree, place: Place): Tree {
    if (!this.#mayGoOn(over.at, sizeOf(base) + sizeOf(over))) return over;
    const rule = ruleOf(place);
    if (rule === "replace") return over;
    if (isEmpty(over)) return base;
    if (isEmpty(base)) return over;
    switch (rule) {
      case "settings":
        return this.#settings(base, over, place);
      case "names":
        return this.#maps(withNames(base, place), withNames(over, place), place);
      case "items":
        return this.#lists(asList(base), asList(over));
      case "hosts":
        return this.#lists(hostList(base), hostList(over));
      case "logging":
        return isOtherDriver(base, over) ? over : this.#maps(base, over, place);
      case null:
        return base.kind === "list" ? this.#lists(base, over) : this.#maps(base, over, place);
      default:
        return unreachable(rule);
    }
  }

  #settings(base: Tree, over: Tree, place: Place): Tree {
    const earlier = settingsOf(this.#reading, base, place.path);
    const later = settingsOf(this.#reading, over, place.path);
    return { ...later, entries: new Map([...earlier.entries, ...later.entries]) };
  }

  #lists(base: Tree, over: Tree): Tree {
    if (base.kind !== "list" || over.kind !== "list") return over;
    return { ...over, items: [...base.items, ...over.items] };
  }

  #maps(base: Tree, over: Tree, place: Place): Tree {
    if (base.kind !== "map" || over.kind !== "map") return over;
    const entries = new Map(base.entries);
    for (const [key, later] of over.entries) {
      const earlier = entries.get(key);
      const isNew = earlier === undefined || earlier.mark === "reset" || later.mark !== undefined;
      const isReplaced = key.startsWith("x-") && key !== "x-orch";
      const value =
        isNew || isReplaced
          ? later.value
          : this.merge(earlier.value, later.value, placeUnder(place, key));
      // A value that is set after a `!reset` must still replace the values of earlier files.
      const mark = later.mark ?? (earlier?.mark === undefined ? undefined : "override");
      entries.set(key, { keyAt: later.keyAt, value, ...(mark === undefined ? {} : { mark }) });
    }
    return { ...over, entries };
  }

  /**
   * Counts the steps. Files with many aliases are short, but could take hours to merge, because
   * merging writes the aliases out.
   */
  #mayGoOn(at: Position, steps: number): boolean {
    this.#steps += steps;
    if (this.#steps <= MAX_EXPANDED_CHARACTERS) return true;
    this.#reading.problems.addTooLarge(at, "the files have too much to merge");
    return false;
  }
}

/** Returns the number of steps for a shallow copy of a value. */
function sizeOf(tree: Tree): number {
  if (tree.kind === "scalar") return 1;
  return 1 + (tree.kind === "list" ? tree.items.length : tree.entries.size);
}

/** Converts a list of names to a map. A dependency in list form only needs to have started. */
function withNames(tree: Tree, place: Place): Tree {
  if (tree.kind !== "list") return tree;
  const entries = new Map<string, MapEntry>();
  for (const item of tree.items) {
    if (item.kind !== "scalar") continue;
    entries.set(valueText(item), { keyAt: item.at, value: valueOfName(item.at, place) });
  }
  return { kind: "map", entries, at: tree.at };
}

function valueOfName(at: Position, place: Place): Tree {
  if (!place.pattern.endsWith("depends_on")) return emptyTree(at);
  const condition = { keyAt: at, value: textTree("service_started", at) };
  return { kind: "map", entries: new Map([["condition", condition]]), at };
}

function asList(tree: Tree): ListTree {
  return tree.kind === "list" ? tree : { kind: "list", items: [tree], at: tree.at };
}

function hostList(tree: Tree): Tree {
  if (tree.kind !== "map") return tree;
  const items = [...tree.entries].flatMap(([host, { value }]) =>
    asList(value).items.map((address) =>
      textTree(`${host}=${address.kind === "scalar" ? valueText(address) : ""}`, address.at),
    ),
  );
  return { kind: "list", items, at: tree.at };
}

function isOtherDriver(base: Tree, over: Tree): boolean {
  const [earlier, later] = [textAt(base, "driver"), textAt(over, "driver")];
  return earlier !== null && later !== null && earlier !== later;
}

/**
 * Finishes the merge: removes keys marked `!reset`, and items replaced by later items. Settings
 * such as labels become a map of texts. Aliases still share their tree in the result.
 */
export function settled(tree: Tree, reading: Reading): Tree {
  return new Settler(reading).settle(tree, ROOT);
}

class Settler {
  readonly #reading: Reading;
  readonly #done = new Map<Tree, Map<string, Tree>>();

  constructor(reading: Reading) {
    this.#reading = reading;
  }

  settle(tree: Tree, place: Place): Tree {
    const known = this.#done.get(tree)?.get(place.pattern);
    if (known !== undefined) return known;
    const result = this.#settled(tree, place);
    const results = this.#done.get(tree) ?? new Map<string, Tree>();
    this.#done.set(tree, results.set(place.pattern, result));
    return result;
  }

  #settled(tree: Tree, place: Place): Tree {
    if (ruleOf(place) === "settings" && !isEmpty(tree)) return this.#settings(tree, place);
    if (tree.kind === "scalar") return tree;
    if (tree.kind === "list") {
      const identity = identityOf(place);
      return identity === null ? tree : { ...tree, items: withoutReplaced(tree.items, identity) };
    }
    return this.#map(tree, place);
  }

  #map(tree: MapTree, place: Place): MapTree {
    const entries = new Map<string, MapEntry>();
    for (const [key, { keyAt, value, mark }] of tree.entries) {
      if (mark === "reset") continue;
      entries.set(key, { keyAt, value: this.settle(value, placeUnder(place, key)) });
    }
    return { ...tree, entries };
  }

  #settings(tree: Tree, place: Place): Tree {
    const settings = this.#map(settingsOf(this.#reading, tree, place.path), place);
    return withEntries(settings, (key, value) => {
      const path = joinPath(place.path, key);
      return settingText(value, path, this.#reading);
    });
  }
}
