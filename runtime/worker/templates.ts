import { engineArchitecture } from "../../lib/architecture.ts";
import type { NodeRecord } from "../../state/node-record.ts";
import type { Options, VolumeSpec } from "../../state/spec.ts";
import type { Task } from "../../state/task.ts";

/**
 * The templates of Docker Swarm, such as `{{.Node.Hostname}}`. They stand for values that are only
 * known when a task has a node. They work in the variables, the host name and the sources of
 * mounts.
 */

type Place = Pick<NodeRecord, "id" | "name" | "os" | "arch">;
type Owner = Pick<Task, "id" | "job" | "service" | "slot">;

const VALUES: Readonly<Record<string, (task: Owner, node: Place) => string>> = {
  "Node.ID": (_, node) => node.id,
  "Node.Hostname": (_, node) => node.name,
  "Node.Platform.OS": (_, node) => node.os,
  "Node.Platform.Architecture": (_, node) => engineArchitecture(node.arch),
  "Service.Name": ({ job, service }) => `${job}_${service}`,
  "Task.ID": ({ id }) => id,
  "Task.Slot": ({ slot }) => String(slot),
  "Task.Name": ({ job, service, slot, id }) => `${job}_${service}.${slot}.${id}`,
};
/** These templates differ for each task, so a volume with one in its name is always new. */
const OF_ONE_TASK = /\{\{\s*\.Task\.(?:ID|Name)\s*\}\}/;
const TEMPLATE = /\{\{\s*\.([A-Za-z.]+)\s*\}\}/g;

/** The parts of a container that may have templates. */
interface Texts {
  readonly environment: Readonly<Record<string, string>>;
  readonly options: Options;
  readonly volumes: readonly VolumeSpec[];
  /** The names of volumes, as the service has them. */
  readonly usedVolumes: readonly string[];
}

/**
 * Replaces the templates. Other texts in double braces stay as they are, because programs have
 * templates of their own. Returns the same objects if there is nothing to replace.
 */
export function fillTemplates(texts: Texts, task: Owner, node: Place): Texts {
  const { environment, options, volumes, usedVolumes } = texts;
  const fill = (text: string): string =>
    text.replaceAll(TEMPLATE, (whole, name: string) =>
      Object.hasOwn(VALUES, name) ? (VALUES[name]?.(task, node) ?? whole) : whole,
    );
  const { hostname } = options;
  return {
    environment: Object.values(environment).some(hasBraces)
      ? Object.fromEntries(Object.entries(environment).map(([key, text]) => [key, fill(text)]))
      : environment,
    options:
      hostname !== undefined && hasBraces(hostname)
        ? { ...options, hostname: fill(hostname) }
        : options,
    volumes: volumes.some((volume) => hasBraces(sourceOf(volume)))
      ? volumes.map((volume) => withSource(volume, fill(sourceOf(volume))))
      : volumes,
    usedVolumes: usedVolumes.some(hasBraces)
      ? usedVolumes.filter((name) => !OF_ONE_TASK.test(name)).map(fill)
      : usedVolumes,
  };
}

function hasBraces(text: string): boolean {
  return text.includes("{{");
}

function sourceOf(volume: VolumeSpec): string {
  if (volume.kind === "bind") return volume.source;
  return volume.kind === "named" ? (volume.engineName ?? "") : "";
}

function withSource(volume: VolumeSpec, source: string): VolumeSpec {
  if (volume.kind === "bind") return { ...volume, source };
  return volume.kind === "named" && source !== "" ? { ...volume, engineName: source } : volume;
}
