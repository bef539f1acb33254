import { parseEnvFile, parseRawEnvFile, type EnvSetting } from "./dotenv.ts";
import type { Reading } from "./problem.ts";
import { readEnvText, type Files } from "./files.ts";
import { valueText } from "./scalar.ts";
import { settingsOf } from "./settings.ts";
import {
  describeTree,
  isEmpty,
  textAt,
  textTree,
  valueAt,
  withEntries,
  type MapEntry,
  type Tree,
} from "./tree.ts";
import { valueOf, type Variables } from "./variables.ts";
import type { ContentSources } from "./contents.ts";

/**
 * Fills in missing values in the `environment` of each service and hook, and in the `args` of each
 * build, from the user's variables. A name that the user has not set stays without a value.
 */
export function withOuterValues(root: Tree, variables: Variables, reading: Reading): Tree {
  const filled = (owner: Tree, path: string, name: string = "environment"): Tree =>
    withEntries(owner, (key, value) => {
      if (HOOKS.includes(key) && value.kind === "list") {
        const items = value.items.map((hook, i) => filled(hook, `${path}.${key}[${String(i)}]`));
        return { ...value, items };
      }
      if (key === "build") return filled(value, `${path}.build`, "args");
      if (key !== name || isEmpty(value)) return value;
      const settings = settingsOf(reading, value, `${path}.${key}`);
      return withEntries(settings, (variable, content, keyAt) => {
        const text = isEmpty(content) ? valueOf(variables, variable) : null;
        if (text !== null) return textTree(text, keyAt);
        const isNoText =
          content.kind === "scalar" && !isEmpty(content) && typeof content.value !== "string";
        return isNoText ? textTree(valueText(content), content.at) : content;
      });
    });
  return withEntries(root, (section, services) =>
    section === "services"
      ? withEntries(services, (name, service) => filled(service, `services.${name}`))
      : services,
  );
}

const IMPORT_HINT = "With `orch env import`, the cluster keeps such a file for its job.";
const HOOKS = ["pre_start", "post_start", "pre_stop"];

/** Maps each key that names settings files to the key that receives their settings. */
const SETTINGS = { env_file: "environment", label_file: "labels" } as const;

/**
 * Removes `key` from a service, and merges the files that it names into `environment` or `labels`.
 * Later files override earlier ones, and the service's own settings override all files. A variable
 * without a value is meant to be unset.
 */
export function withSettingsFrom(
  key: keyof typeof SETTINGS,
  service: Tree,
  path: string,
  { variables, files, reading }: ContentSources,
): Tree {
  if (service.kind !== "map" || !service.entries.has(key)) return service;
  const target = SETTINGS[key];
  const fromFiles = new Map<string, EnvSetting>();
  const envFile = valueAt(service, key);
  const list = envFile?.kind === "list" ? envFile.items : [envFile];
  for (const [index, item] of list.entries()) {
    if (item === null || isEmpty(item)) continue;
    const known = { ...variables };
    for (const [name, { value }] of fromFiles) known[name] = value;
    const itemPath = `${path}.${key}${envFile?.kind === "list" ? `[${String(index)}]` : ""}`;
    for (const [name, setting] of readEnvFile(item, itemPath, known, files, reading))
      fromFiles.set(name, setting);
  }
  const entries = new Map<string, MapEntry>();
  for (const [name, { value, at }] of fromFiles)
    entries.set(name, { keyAt: at, value: textTree(value, at) });
  const own = valueAt(service, target);
  for (const [name, entry] of own === null
    ? []
    : settingsOf(reading, own, `${path}.${target}`).entries)
    entries.set(name, entry);
  const rest = new Map(service.entries);
  rest.delete(key);
  if (entries.size > 0) {
    const at = own?.at ?? envFile?.at ?? service.at;
    const keyAt = service.entries.get(target)?.keyAt ?? at;
    rest.set(target, { keyAt, value: { kind: "map", entries, at } });
  }
  return { ...service, entries: rest };
}

function readEnvFile(
  item: Tree,
  path: string,
  known: Variables,
  files: Files,
  reading: Reading,
): ReadonlyMap<string, EnvSetting> {
  const none = new Map<string, EnvSetting>();
  const file = item.kind === "map" ? valueAt(item, "path") : item;
  if (file?.kind !== "scalar" || typeof file.value !== "string") {
    const message = `must be the path of a file, not ${describeTree(file ?? item)}`;
    reading.problems.add(path, item.at, message, "Write a path such as ./app.env.");
    return none;
  }
  const required = valueAt(item, "required");
  const isOptional = required?.kind === "scalar" && valueText(required) === "false";
  const format = textAt(item, "format");
  const text = readEnvText(files, file.value, format === "raw");
  if (text.kind === "missing" && isOptional) return none;
  if (text.kind !== "text") {
    const hint = text.kind === "missing" ? IMPORT_HINT : "";
    reading.problems.add(path, file.at, text.message, text.hint || hint);
    return none;
  }
  const name = files.nameOf(file.value);
  if (format === "raw") return parseRawEnvFile(text.text, name, known, reading);
  if (format !== null && format !== "")
    reading.problems.add(path, item.at, `unknown format ${format}`, "Write `format: raw`.");
  return parseEnvFile(text.text, name, known, reading);
}
