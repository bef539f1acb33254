import { MAX_KEY_CHARACTERS } from "./limits.ts";
import type { Reading } from "./problem.ts";
import { valueText } from "./scalar.ts";
import {
  describeTree,
  describeUnquoted,
  emptyTree,
  isEmpty,
  quote,
  textTree,
  type MapEntry,
  type MapTree,
  type Tree,
} from "./tree.ts";

/**
 * Returns settings such as `labels` as a map, also if they are written as a list of `KEY=value`. A
 * `KEY` alone has an empty value.
 */
export function settingsOf(reading: Reading, tree: Tree, path: string): MapTree {
  if (tree.kind === "map") return tree;
  const entries = new Map<string, MapEntry>();
  if (tree.kind === "scalar") {
    if (tree.value !== null) {
      const message = `must be a map or a list, not ${describeUnquoted(tree)}`;
      reading.problems.addUnreadable(path, tree.at, message, "Write one `key: value` per line.");
    }
    return { kind: "map", entries, at: tree.at };
  }
  for (const [index, item] of tree.items.entries()) {
    if (item.kind !== "scalar" || typeof item.value !== "string") {
      const message = `must be a text such as KEY=value, not ${describeTree(item)}`;
      reading.problems.add(`${path}[${String(index)}]`, item.at, message, "Put it in quotes.");
      continue;
    }
    const [key, value] = splitSetting(item.value);
    // Schemas skip the key `__proto__` of an object, so its value would escape every check.
    if (key === "" || key === "__proto__" || key.length > MAX_KEY_CHARACTERS) {
      const hint = "Write KEY=value.";
      reading.problems.add(
        `${path}[${String(index)}]`,
        item.at,
        `${quote(key)} is not a valid name`,
        hint,
      );
      continue;
    }
    const content = value === null ? emptyTree(item.at) : textTree(value, item.at);
    entries.set(key, { keyAt: item.at, value: content });
  }
  return { kind: "map", entries, at: tree.at };
}

/** Splits `KEY=value`. The value is null if there is no `=`. */
function splitSetting(text: string): readonly [key: string, value: string | null] {
  const split = text.indexOf("=");
  return split === -1 ? [text, null] : [text.slice(0, split), text.slice(split + 1)];
}

/**
 * Returns the value of a setting as text. A number is written as Docker Compose writes it. An empty
 * value stays empty.
 */
export function settingText(tree: Tree, path: string, reading: Reading): Tree {
  if (isEmpty(tree)) return tree;
  if (tree.kind !== "scalar") {
    const message = `must be text, not ${describeTree(tree)}`;
    reading.problems.addUnreadable(path, tree.at, message, "Put the whole value in quotes.");
    return tree;
  }
  const text = valueText(tree);
  if (typeof tree.value === "number" && text !== tree.source) {
    const hint = `To keep it, put it in quotes: "${tree.source}".`;
    reading.warnings.add(path, tree.at, `${tree.source} is a number, which becomes ${text}`, hint);
  }
  return textTree(text, tree.at);
}
