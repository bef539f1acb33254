import { type Fault, fault } from "../../lib/errors.ts";
import { hasSwarmMeaning, type Job } from "../jobs/job.ts";
import { isGlobal } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import { hostPath, pathName } from "../tasks/volume.ts";
import { isDenied } from "./clones.ts";
import { isOfSystem } from "./path-survey.ts";
import { pathOf } from "./protection.ts";
import type { DataState } from "./records.ts";

/* The absolute paths of a global service have no records, so they are gaps. See decision 0148. */

export const GLOBAL_REASON = "a global service has other data there on each node";
export const GLOBAL_HINT =
  "Give its mount `x-orch: {backup: false}` to leave it out, or `:ro` if the service only reads it.";

interface GlobalPath {
  readonly name: string;
  readonly slot: number;
  readonly job: string;
}

type Saving = "backup" | "snapshot";

/** Returns the paths that a global service writes to, and that its file does not exclude. */
export function unsavedPaths(job: Job, service: ServiceSpec, saving: Saving): readonly string[] {
  if (!isGlobal(service) || hasSwarmMeaning(job)) return [];
  const keysOf = (target: string | null) => service.protection?.find((it) => it.target === target);
  return service.volumes.flatMap((mount) => {
    if (mount.kind !== "bind" || mount.readOnly || mount.shared) return [];
    const path = mount.relative === undefined ? hostPath(mount.source) : null;
    if (path === null || isOfSystem(path)) return [];
    const { backup, snapshot = backup } = { ...keysOf(null), ...keysOf(mount.target) };
    return { backup, snapshot }[saving] === false ? [] : path;
  });
}

/** Returns those of all services of the job, under the names that their records would have. */
export function globalPaths(state: DataState, job: Job, saving: Saving): readonly GlobalPath[] {
  if (state.featureLevel < 5 || job.removing) return [];
  if (saving === "backup" && isDenied(state, job.name, "backups")) return [];
  const paths = new Set(job.spec.services.flatMap((each) => unsavedPaths(job, each, saving)));
  return Array.from(paths, (path) => ({ name: pathName(job.name, path), slot: 1, job: job.name }));
}

/** Returns why a backup to the target is not complete without this path. */
export function globalFault({ name, job }: GlobalPath, target: string): Fault {
  const message = `${target} lacks ${pathOf({ name })} of ${job}, because ${GLOBAL_REASON}`;
  return fault("not-found", message, GLOBAL_HINT, { job, volume: name });
}
