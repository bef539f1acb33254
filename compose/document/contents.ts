import { textOf } from "./encoding.ts";
import { readBytes, type Files } from "./files.ts";
import { MAX_CONTENT_BYTES } from "./limits.ts";
import type { Reading } from "./problem.ts";
import { textTree, valueAt, withEntries, type MapEntry, type Tree } from "./tree.ts";
import { valueOf, type Variables } from "./variables.ts";

/** What is needed to read the contents of configs and secrets. */
export interface ContentSources {
  readonly files: Files;
  readonly variables: Variables;
  readonly reading: Reading;
}

/**
 * Replaces the `file` or `environment` of each config and secret with its `content`, or with
 * `content_base64` if it is binary. Skips unused configs and secrets, so their sources need not
 * exist.
 */
export function withContents(root: Tree, sources: ContentSources): Tree {
  return withEntries(root, (section, value) => {
    if (section !== "configs" && section !== "secrets") return value;
    const used = usedNames(root, section);
    return withEntries(value, (name, definition) =>
      used.has(name) ? withContent(definition, `${section}.${name}`, sources) : null,
    );
  });
}

/** Returns the names of the configs or secrets that the services use. */
function usedNames(root: Tree, section: "configs" | "secrets"): ReadonlySet<string> {
  const services = root.kind === "map" ? root.entries.get("services")?.value : undefined;
  const names = new Set<string>();
  for (const { value: service } of services?.kind === "map" ? services.entries.values() : []) {
    const grants = service.kind === "map" ? service.entries.get(section)?.value : undefined;
    for (const grant of grants?.kind === "list" ? grants.items : []) {
      const source = grant.kind === "map" ? grant.entries.get("source")?.value : grant;
      if (source?.kind === "scalar") names.add(source.source);
    }
    if (section === "secrets") for (const name of passwordsOf(service)) names.add(name);
  }
  return names;
}

function passwordsOf(service: Tree): readonly string[] {
  const extension = valueAt(service, "x-orch");
  const domain = extension && valueAt(extension, "domain");
  return (domain?.kind === "list" ? domain.items : [domain]).flatMap((route) => {
    const password = route && valueAt(route, "password");
    return password?.kind === "scalar" ? password.source : [];
  });
}

function withContent(definition: Tree, path: string, sources: ContentSources): Tree {
  if (definition.kind !== "map") return definition;
  const entries = new Map<string, MapEntry>();
  for (const [key, entry] of definition.entries) {
    const text = entry.value.kind === "scalar" ? entry.value.value : null;
    const isSource = (key === "file" || key === "environment") && typeof text === "string";
    const [name, value] = isSource
      ? contentOf(key, text, entry.value, `${path}.${key}`, sources)
      : [key, entry.value];
    entries.set(name, { ...entry, value });
  }
  return { ...definition, entries };
}

/** Returns the key and value that replace `file: …` or `environment: …`. */
function contentOf(
  key: "file" | "environment",
  text: string,
  { at }: Tree,
  path: string,
  { files, variables, reading }: ContentSources,
): readonly [key: string, value: Tree] {
  if (key === "environment") {
    const value = valueOf(variables, text);
    if (value === null)
      reading.problems.add(path, at, `the variable ${text} is not set`, `Set ${text}.`);
    return ["content", textTree(value ?? "", at)];
  }
  const content = readBytes(files, text, MAX_CONTENT_BYTES);
  if (content.kind !== "file") {
    reading.problems.add(path, at, content.message, content.hint);
    return ["content", textTree("", at)];
  }
  const written = textOf(content.bytes);
  return written === null
    ? ["content_base64", textTree(Buffer.from(content.bytes).toString("base64"), at)]
    : ["content", textTree(written, at)];
}
