import type { ServiceSpec } from "../spec.ts";
import { anonymousName, hostPath, volumeKey } from "../tasks/volume.ts";
import type { DataState } from "./records.ts";

/** Whether the service writes files that outlast its tasks, also in a volume of its image. */
export function hasData(state: DataState, job: string, service: ServiceSpec): boolean {
  const { name, volumes, options } = service;
  const isMounted = volumes.some(
    (mount) =>
      "readOnly" in mount &&
      !mount.readOnly &&
      (mount.kind !== "bind" || hostPath(mount.source) !== null),
  );
  if (isMounted || options.volumesFrom !== undefined) return true;
  if (state.volumes.has(volumeKey(anonymousName(job, name), 1))) return true;
  const slots = state.slotsOfJob(job).get(name)?.values() ?? [];
  return [...slots].some((tasks) => tasks.some(({ hasVolumes }) => hasVolumes));
}
