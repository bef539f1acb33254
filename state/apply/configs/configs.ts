import { type Fault, fault } from "../../../lib/errors.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { CommandOf } from "../../command.ts";
import { type Config, configKey } from "../../configs/config.ts";
import {
  checkConfig,
  configBytes,
  type ConfigKind,
  MAX_CONFIGS,
  MAX_CONFIGS_BYTES,
  titleOf,
} from "../../config-content.ts";
import { CHANGED, type Outcome, refused } from "../../outcome.ts";
import { isIngressName, isJobSecretName, isLevel3Name, readJobSecretName } from "../../names.ts";
import { predates } from "../../replay-rules.ts";
import { swarmServiceName } from "../../swarm/names.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import {
  hasUser,
  historyOnlyBytes,
  isInHistory,
  isNeededByUpdate,
  servicesWith,
} from "./config-use.ts";
import { pageConflict } from "../ingress/page.ts";

/** Creates a config or secret, or gives it a new version, even if the content is the same. */
export function applyConfigPut(
  tables: Tables,
  kind: ConfigKind,
  command: Omit<CommandOf<"config-put">, "kind">,
  change: Change,
): Outcome {
  const { name, data, ifVersion, labels } = command;
  const problem =
    checkConfig(kind, name, data, isOwnName(tables, kind, name)) ??
    checkVersion(tables, kind, name, ifVersion) ??
    (kind === "config" ? pageConflict(tables, name, data) : null) ??
    checkSpace(tables, kind, [{ name, data }]);
  if (problem !== null) return refused(problem);
  const current = tables.configsOf(kind).rows.get(name)?.version ?? tables.cluster.configFloor;
  const version = current + 1;
  const message = readJobSecretName(name)?.kind === "source" ? null : `version ${version} was set`;
  const keepsOld = hasUser(tables, kind, name) || isInHistory(tables, kind, name);
  const isTextStrict = kind === "secret" && tables.cluster.featureLevel >= 5;
  const content = { name, job: null, data, version, labels, ...(isTextStrict && { isTextStrict }) };
  putVersion(tables, kind, content, keepsOld, change, message);
  return { kind: "done", changed: true, version };
}

/** Replaces the labels. The version stays, so that no task restarts. */
export function applyConfigLabels(
  tables: Tables,
  { of: kind, key, labels, ifIndex }: CommandOf<"config-labels">,
  change: Change,
): Outcome {
  const old = tables.configsOf(kind).rows.get(key);
  if (old?.modifiedIndex !== ifIndex) {
    const message = `${titleOf(kind)} "${key}" was changed or removed in the meantime`;
    return refused(fault("version-mismatch", message, `Read the ${kind} again.`, { [kind]: key }));
  }
  const config = { ...old, labels, updatedAtMs: change.timeMs, modifiedIndex: change.index };
  tables.putConfig(kind, config, change, "its labels were changed");
  return CHANGED;
}

export function applyConfigRemove(
  tables: Tables,
  kind: ConfigKind,
  command: Omit<CommandOf<"config-remove">, "kind">,
  change: Change,
): Outcome {
  const { name, ifVersion } = command;
  const problem = checkVersion(tables, kind, name, ifVersion);
  if (problem !== null) return refused(problem);
  const old = tables.configsOf(kind).rows.get(name);
  if (old?.job !== null || old.isRemoved === true) {
    const known = [...tables.configsOf(kind).rows.values()].filter(
      ({ job, isRemoved }) => job === null && isRemoved !== true,
    );
    const names = known.map((config) => config.name);
    const hint = didYouMean(name, names, `orch ${kind} ls`);
    return refused(fault("not-found", `There is no ${kind} "${name}"`, hint, { [kind]: name }));
  }
  const users = servicesWith(tables, kind, name);
  const user = users[0]?.job;
  if (user !== undefined) {
    const services = users.map(({ job, spec }) => swarmServiceName(job, spec));
    const message = `${titleOf(kind)} "${name}" is used by job "${user}"`;
    const hint = `Remove it from the job's file and run the job again, or remove the job with \`orch job rm ${user}\`.`;
    return refused(fault("conflict", message, hint, { [kind]: name, job: user, services }));
  }
  if (isNeededByUpdate(tables, kind, name)) {
    const removed = { ...old, isRemoved: true, modifiedIndex: change.index } as const;
    tables.putConfig(kind, removed, change, "removed, but kept until an update is complete");
  } else tables.removeConfig(kind, old, change);
  return CHANGED;
}

/**
 * Creates a config or secret with its version from the backup. It gets a later version if this
 * cluster may have used the same name and version for one that was removed.
 */
export function applyConfigRestore(
  tables: Tables,
  kind: ConfigKind,
  command: Omit<CommandOf<"config-restore">, "kind">,
  change: Change,
): Outcome {
  const { name, data, labels } = command;
  const problem =
    checkConfig(kind, name, data, isOwnName(tables, kind, name)) ??
    checkIsNew(tables, kind, name) ??
    (kind === "config" ? pageConflict(tables, name, data) : null) ??
    checkSpace(tables, kind, [{ name, data }]);
  if (problem !== null) return refused(problem);
  const version = Math.max(command.version, tables.cluster.configFloor + 1);
  const message = `version ${version} was restored from a backup`;
  putVersion(tables, kind, { name, job: null, data, version, labels }, false, change, message);
  return { kind: "done", changed: true, version };
}

/**
 * Adds a version, and an event with this message. `keepsOld`: keep the previous version until
 * `dropUnused` removes it, because a job or a task may use it.
 */
export function putVersion(
  tables: Tables,
  kind: ConfigKind,
  content: Pick<Config, "name" | "job" | "version" | "data" | "isTextStrict"> & {
    readonly labels?: Config["labels"] | undefined;
  },
  keepsOld: boolean,
  change: Change,
  message: string | null,
): void {
  const { name, job, version, data } = content;
  const old = tables.configsOf(kind).rows.get(configKey(job, name));
  const present = old?.isRemoved === true ? undefined : old;
  const labels = content.labels ?? present?.labels;
  const firstVersion = present === old ? old?.firstVersion : version;
  const config: Config = {
    name,
    job,
    version,
    data,
    ...(labels === undefined ? {} : { labels }),
    ...(content.isTextStrict && { isTextStrict: true }),
    ...(firstVersion === undefined ? {} : { firstVersion }),
    older:
      old === undefined || !keepsOld
        ? []
        : [...old.older, { version: old.version, data: old.data }],
    createdAtMs: present?.createdAtMs ?? change.timeMs,
    updatedAtMs: change.timeMs,
    modifiedIndex: change.index,
  };
  tables.putConfig(kind, config, change, message);
}

function checkVersion(
  tables: Tables,
  kind: ConfigKind,
  name: string,
  expected: number | null,
): Fault | null {
  const old = tables.configsOf(kind).rows.get(name);
  const actual = old === undefined || old.isRemoved === true ? 0 : old.version;
  if (expected === null || expected === actual) return null;
  const title = `${titleOf(kind)} "${name}"`;
  const message =
    actual === 0
      ? `${title} does not exist, but version ${expected} was expected`
      : expected === 0
        ? `${title} already exists, at version ${actual}`
        : `${title} has version ${actual}, not ${expected}`;
  const hint = `Read the ${kind} again, and decide whether you still want this change.`;
  return fault("version-mismatch", message, hint, { [kind]: name, expected, actual });
}

function checkIsNew(tables: Tables, kind: ConfigKind, name: string): Fault | null {
  if (!tables.configsOf(kind).rows.has(name)) return null;
  const message = `${titleOf(kind)} "${name}" already exists, so it was not restored`;
  const hint = `To restore it, first remove it with \`orch ${kind} rm ${name}\`.`;
  return fault("conflict", message, hint, { [kind]: name });
}

/**
 * Returns a fault if all configs and secrets together would exceed their limits with these
 * additional versions, otherwise null.
 */
export function checkSpace(
  tables: Tables,
  kind: ConfigKind,
  added: readonly { readonly name: string; readonly data: string }[],
): Fault | null {
  const [first] = added;
  if (first === undefined) return null;
  const details = { [kind]: first.name };
  const hint = `Remove those that are no longer needed. \`orch ${kind} ls\` shows all of them.`;
  const rows = tables.configsOf(kind).rows;
  const count = rows.size + added.filter(({ name }) => !rows.has(name)).length;
  if (count > MAX_CONFIGS) {
    const message = `The cluster already has ${MAX_CONFIGS} ${kind}s`;
    return fault("too-large", message, hint, { ...details, limit: MAX_CONFIGS });
  }
  const bytes = added.reduce((sum, { data }) => sum + configBytes(data), tables.configsBytes());
  if (bytes <= MAX_CONFIGS_BYTES) return null;
  const replaced = added.reduce((sum, { name }) => sum + unusedBytes(tables, kind, name), 0);
  // The history has its own limit.
  if (bytes - replaced - historyOnlyBytes(tables) <= MAX_CONFIGS_BYTES) return null;
  const message = `With ${kind} "${first.name}", all configs and secrets together would be larger than ${MAX_CONFIGS_BYTES} bytes`;
  return fault("too-large", message, hint, { ...details, limitBytes: MAX_CONFIGS_BYTES });
}

/**
 * The bytes that a new version would free: the size of the newest version, or 0 if a job uses it.
 */
function unusedBytes(tables: Tables, kind: ConfigKind, name: string): number {
  const data = tables.configsOf(kind).rows.get(name)?.data;
  return data === undefined || hasUser(tables, kind, name) ? 0 : configBytes(data);
}

/** Whether orch itself keeps a config or secret under this name. */
function isOwnName({ cluster }: Tables, kind: ConfigKind, name: string): boolean {
  if (isIngressName(name)) return !predates(cluster.featureLevel, "ingress-names");
  if (isJobSecretName(name)) return kind === "secret" && cluster.featureLevel >= 5;
  return (
    kind === "secret" && isLevel3Name(name) && !predates(cluster.featureLevel, "reserved-secrets")
  );
}
