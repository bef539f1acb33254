import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { dataMounts } from "../tasks/volume.ts";
import { isCopyable } from "./protection.ts";
import { isReplicaSet } from "./disruption.ts";
import { isGlobal } from "../services/slots.ts";

/* Says whether the replicas of a service use the same data. */

/** Whether all replicas run on one node, because they have some data in common. */
export function isTogether(service: ServiceSpec): boolean {
  return dataMounts("", service).some(({ isCommon }) => isCommon);
}

/** Whether even the replicas on one node have different volumes. */
export function hasNamePerSlot(mount: VolumeSpec): boolean {
  return (
    mount.kind === "anonymous" ||
    (mount.kind === "named" && /\{\{ *\.Task\./.test(mount.engineName ?? ""))
  );
}

/** Returns the mounts in which each replica writes its own data, although no file says so. */
export function splitUnasked(
  job: string,
  service: ServiceSpec,
): readonly Extract<VolumeSpec, { kind: "named" | "bind" }>[] {
  if (service.replicas < 2 || service.startsEmptyAfterMs !== undefined) return [];
  const open = service.volumes
    .filter((mount) => mount.kind === "named" || mount.kind === "bind")
    .filter((mount) => {
      if (mount.readOnly || mount.replicas !== undefined || hasNamePerSlot(mount)) return false;
      // Only the driver of such a volume knows what the nodes have in common.
      return isCopyable(mount) && dataMounts(job, { ...service, volumes: [mount] }).length > 0;
    });
  return isTogether(service) ? [] : open;
}

/** Whether the replicas may keep each other's data up to date, so that none may go back alone. */
export function isReplicated(service: ServiceSpec): boolean {
  if (isReplicaSet(service)) return true;
  const hasOwnData = service.volumes.some(
    (mount) => "shared" in mount && !mount.shared && !mount.readOnly,
  );
  return hasOwnData && (service.replicas > 1 || isGlobal(service)) && !isTogether(service);
}
