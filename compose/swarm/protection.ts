import { settingTarget } from "../../state/data/protection.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { engineVolumeName } from "../../state/tasks/volume.ts";

/**
 * Docker has no words for copies, or for replicas that share. So these settings follow their data
 * if a client mounts it at another target, and go if it removes the mount.
 */
export function withOldProtection(
  service: ServiceSpec,
  job: string,
  old: ServiceSpec | null,
): ServiceSpec {
  if (old === null) return service;
  const sourceOf = (mount: VolumeSpec): string => {
    if (mount.kind === "named") return engineVolumeName(job, mount);
    return `${mount.kind}:${mount.kind === "bind" ? mount.source : mount.target}`;
  };
  const twinIn = ({ volumes }: ServiceSpec, mount: VolumeSpec): VolumeSpec | undefined => {
    const alike = volumes.filter((each) => sourceOf(each) === sourceOf(mount));
    return alike.find(({ target }) => target === mount.target) ?? alike[0];
  };
  const protection = (old.protection ?? []).flatMap((setting) => {
    const mount = old.volumes.find((each) => settingTarget(each) === setting.target);
    if (mount === undefined) return setting;
    const twin = twinIn(service, mount);
    return twin === undefined ? [] : { ...setting, target: settingTarget(twin) };
  });
  const withChoice = (mount: VolumeSpec): VolumeSpec => {
    const twin = twinIn(old, mount);
    return twin && "replicas" in twin && "shared" in mount
      ? { ...mount, replicas: twin.replicas }
      : mount;
  };
  const { protection: _old, ...rest } = service;
  return {
    ...rest,
    volumes: service.volumes.map(withChoice),
    ...(protection.length > 0 && { protection }),
  };
}
