import { joinPath } from "./tree.ts";

/**
 * How Docker Compose merges each key of two files. A key is named by its pattern, such as
 * `services.*.ports`, where `*` stands for a name that the user chose.
 */

/**
 * - replace: the later value counts.
 * - settings: a map, or a list of `KEY=value`; a later value replaces an earlier one with that key.
 * - names: a map, or a list of names.
 * - items: a list, or a single item.
 * - hosts: a list of `host=address`, or a map; a host can have several addresses.
 * - logging: like any map, but the options of another driver are dropped.
 */
export type Rule = "replace" | "settings" | "names" | "items" | "hosts" | "logging";

/**
 * Keys without a rule are merged by their kind: maps are merged key by key, lists are concatenated,
 * and other values are replaced.
 */
const RULES: ReadonlyMap<string, Rule> = new Map<string, Rule>([
  ["services.*.command", "replace"],
  ["services.*.entrypoint", "replace"],
  ["services.*.healthcheck.test", "replace"],
  // A file for staging must not also claim the domains of production.
  ["services.*.x-orch.domain", "replace"],
  ["services.*.environment", "settings"],
  ["services.*.labels", "settings"],
  ["services.*.annotations", "settings"],
  ["services.*.sysctls", "settings"],
  ["services.*.deploy.labels", "settings"],
  ["services.*.build.args", "settings"],
  ["services.*.build.labels", "settings"],
  ["services.*.build.ssh", "settings"],
  ["services.*.build.additional_contexts", "settings"],
  ["services.*.build.extra_hosts", "hosts"],
  ["services.*.depends_on", "names"],
  ["services.*.networks", "names"],
  ["services.*.dns", "items"],
  ["services.*.dns_search", "items"],
  ["services.*.env_file", "items"],
  ["services.*.label_file", "items"],
  ["services.*.tmpfs", "items"],
  ["services.*.extra_hosts", "hosts"],
  ["services.*.logging", "logging"],
  ["volumes.*.labels", "settings"],
  ["networks.*.labels", "settings"],
]);

/**
 * What makes two items of a list the same, so that the later one replaces the earlier one:
 *
 * - text: the whole text.
 * - target: the path in the container.
 * - secret, config: the path in the container, which has a default.
 * - port: the host address, both ports and the protocol.
 */
export type Identity = "text" | "target" | "secret" | "config" | "port";

const IDENTITIES: ReadonlyMap<string, Identity> = new Map<string, Identity>([
  ["services.*.volumes", "target"],
  ["services.*.devices", "target"],
  ["services.*.secrets", "secret"],
  ["services.*.configs", "config"],
  ["services.*.ports", "port"],
  ...["cap_add", "cap_drop", "dns", "dns_opt", "dns_search", "expose", "env_file", "extra_hosts"]
    .concat(["group_add", "links", "profiles", "security_opt", "tmpfs", "networks.*.aliases"])
    .concat(["label_file", "volumes_from", "external_links"])
    .concat(["build.tags", "build.platforms", "build.extra_hosts"])
    .map((key) => [`services.*.${key}`, "text"] as const),
]);

/** Under these keys, users choose the names. */
const NAMED: ReadonlySet<string> = new Set([
  "services",
  "networks",
  "volumes",
  "configs",
  "secrets",
  "services.*.networks",
  "services.*.ulimits",
]);

/** A key in a document: its pattern for the rules, and its path for messages. */
export interface Place {
  readonly pattern: string;
  readonly path: string;
}

export const ROOT: Place = { pattern: "", path: "" };

/** The pattern that a key gets if neither it nor any key below it has a rule. */
const ORDINARY = "-";

/** All patterns that have a rule, and their ancestors. */
const KNOWN: ReadonlySet<string> = new Set(
  [...RULES.keys(), ...IDENTITIES.keys()].flatMap((pattern) => {
    const keys = pattern.split(".");
    return keys.map((_, index) => keys.slice(0, index + 1).join("."));
  }),
);

export function placeUnder(place: Place, key: string): Place {
  const name = NAMED.has(place.pattern) ? "*" : key;
  const pattern = joinPath(place.pattern, name);
  return { pattern: KNOWN.has(pattern) ? pattern : ORDINARY, path: joinPath(place.path, key) };
}

export function ruleOf(place: Place): Rule | null {
  return RULES.get(place.pattern) ?? null;
}

export function identityOf(place: Place): Identity | null {
  return IDENTITIES.get(place.pattern) ?? null;
}
