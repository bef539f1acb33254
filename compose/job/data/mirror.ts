import { dataGroups } from "../../../state/data/groups.ts";
import { asksForMirror } from "../../../state/data/protection.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Reading } from "../../document/problem.ts";
import { type Field, refuse } from "../reading.ts";
import type { DataKeys } from "./data-keys.ts";
import { type DataUse, labelOf } from "./data-use.ts";

/**
 * Refuses a mirror with which the services could not go on after the loss of their node. `job` has
 * the services with their settings.
 */
export function checkMirror(reading: Reading, job: JobSpec, uses: readonly DataUse[]): void {
  if (!uses.some(({ all }) => all.setting.mirror)) return;
  const [groups, services] = [dataGroups(job), new Map(job.services.map((it) => [it.name, it]))];
  const serviceOf = ({ service }: DataUse): ServiceSpec => services.get(service.name) ?? service;
  const isMirrored = (use: DataUse): boolean => asksForMirror(serviceOf(use), use.mount);
  for (const use of uses) {
    const field = use.own.setting.mirror ? use.own.fields.get("mirror") : undefined;
    if (field === undefined || use.data?.readOnly !== false || isMirrored(use)) continue;
    const message = `orch cannot mirror ${labelOf(use.mount)}, because each replica of ${use.service.name} has its own`;
    refuse(reading, field, message, "Remove the key. The replicas must protect each other.");
  }
  const recorded = uses.filter(({ data }) => data !== undefined);
  const byGroup = Map.groupBy(recorded, ({ service }) => groups.get(service.name)?.services);
  for (const group of byGroup.values()) {
    const field = group.find(isMirrored)?.all.fields.get("mirror");
    const names = new Set(group.filter(isMirrored).map(({ data }) => data?.name));
    if (field !== undefined) checkGroup(reading, field, group, names);
  }
}

/** Nodes of the last release do not know the key, whatever its value is. */
export function refuseMirror(reading: Reading, keys: readonly DataKeys[]): void {
  const hint = "Upgrade all nodes, and run `orch cluster finalize`.";
  for (const field of new Set(keys.flatMap(({ fields }) => fields.get("mirror") ?? [])))
    refuse(reading, field, "mirror needs feature level 5, which the cluster has not reached", hint);
}

function checkGroup(
  reading: Reading,
  field: Field,
  group: readonly DataUse[],
  mirrored: ReadonlySet<string | undefined>,
): void {
  const isInside = (name = ""): boolean =>
    mirrored.has(name) || mirrored.values().some((outer) => name.startsWith(`${outer}/`));
  const left = group.find(({ data }) => !isInside(data?.name));
  if (left !== undefined) {
    const message = `${left.service.name} could not follow the mirror to another node, because ${labelOf(left.mount)} would stay behind`;
    const shared = "If every node has it, or it holds no data, give it `x-orch: {shared: true}`.";
    const hint =
      left.obstacle === null
        ? `Give that mount \`x-orch: {mirror: true}\`. ${shared}`
        : `orch cannot mirror it, because ${left.obstacle}. ${shared}`;
    refuse(reading, field, message, hint);
  }
}
