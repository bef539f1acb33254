import type { ServiceSpec } from "../../spec.ts";
import { type Option, OPTIONS, type Section, VALUES } from "./options.ts";

/** Nested options. The keys of a list are `[0]`, `[1]` and so on. */
export type Tree = Map<string, Tree | string>;
type Labels = Readonly<Record<string, string>>;

/** Other labels, such as `traefik.docker.network`, are meant for other providers. */
const LABEL = /^traefik\.(?:enable$|(?:http|tcp|udp|tls)\.)/i;
const KEY = /^traefik(?:\.[\w@:+/-]{1,200}(?:\[\d{1,3}\])?){1,16}$/i;
/** Traefik reads the answer as YAML, which forbids these characters. */
const UNREADABLE = /[\u007F-\u009F\uFFFE\uFFFF\p{Cs}]/u;
const REFERENCES: ReadonlySet<string> = new Set(["service", "middlewares"]);

/** The labels for Traefik. Those of the service win over those of its containers. */
export function traefikLabels({ labels, options }: ServiceSpec): Labels {
  const all = Object.entries({ ...options.labels, ...labels });
  return Object.fromEntries(all.filter(([key]) => LABEL.test(key)));
}

/** Whether any provider of Traefik may send requests to the tasks of this service. */
export function isProxied({ labels, options }: ServiceSpec): boolean {
  return Object.keys({ ...options.labels, ...labels }).some((key) => /^traefik\./i.test(key));
}

/** Returns the options of the labels, or a sentence about the first wrong label. */
export function readLabels(labels: Labels): Tree | string {
  const tree: Tree = new Map();
  // `tls=true` must find the section that `tls.certresolver` has created.
  for (const [key, value] of Object.entries(labels).toSorted(([a], [b]) => b.length - a.length)) {
    const problem = add(tree, key, value);
    if (problem !== null) return `the label ${key} ${problem}`;
  }
  return tree;
}

function add(tree: Tree, key: string, value: string): string | null {
  if (!KEY.test(key) || UNREADABLE.test(value)) return "has a form that Traefik cannot read";
  const path: string[] = [];
  let option: Option = OPTIONS;
  for (const word of key.split(/\.|(?=\[)/).slice(1)) {
    const next: Step | null =
      option === "free"
        ? { name: word, option }
        : typeof option === "string"
          ? null
          : step(option, word);
    if (next === null) return `has the unknown option "${word}"`;
    path.push(next.name);
    option = next.option;
  }
  const kind = typeof option === "string" ? option : option[""];
  if (typeof kind !== "string") return "names a section, and not one of its options";
  const { pattern, expected } = VALUES[kind === "free" ? "text" : kind];
  if (!pattern.test(value)) return `must be ${expected}`;
  const isReference = path.slice(3).some((name) => REFERENCES.has(name));
  const text = isReference ? value.replaceAll(/@(?:docker|swarm)\b/g, "@http") : value;
  const [parent, last] = [sectionAt(tree, ...path.slice(0, -1)), path.at(-1) ?? ""];
  if (kind !== "flag") parent.set(last, text);
  else if (/^[0f]/i.test(value)) parent.set(last, "false");
  else if (!parent.has(last)) parent.set(last, "true");
  return null;
}

interface Step {
  readonly name: string;
  readonly option: Option;
}

function step(section: Section, word: string): Step | null {
  const key = word.startsWith("[") ? "[]" : "*" in section ? "*" : word.toLowerCase();
  const option = Object.hasOwn(section, key) ? section[key] : undefined;
  return option === undefined ? null : { name: key === "*" ? word : word.toLowerCase(), option };
}

/** Returns a section of the tree, and creates it if it is missing. */
export function sectionAt(tree: Tree, ...path: readonly string[]): Tree {
  return path.reduce((parent, name) => {
    const known = parent.get(name);
    const section: Tree = known instanceof Map ? known : new Map();
    parent.set(name, section);
    return section;
  }, tree);
}

export function textAt(tree: Tree, name: string): string | undefined {
  const value = tree.get(name);
  return typeof value === "string" ? value : undefined;
}

/** Converts a tree for JSON. The values stay texts, because Traefik converts them itself. */
export function plainTree(tree: Tree | string): unknown {
  if (typeof tree === "string") return tree;
  const entries = [...tree].map(([name, value]) => [name, plainTree(value)] as const);
  if (!entries.every(([name]) => name.startsWith("["))) return Object.fromEntries(entries);
  return entries
    .toSorted(([a], [b]) => Number(a.slice(1, -1)) - Number(b.slice(1, -1)))
    .map(([, value]) => value);
}
