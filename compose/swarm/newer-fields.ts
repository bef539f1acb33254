import type { DockerSpec } from "./shape.ts";
import { valueAt, withValue, withValues } from "./table.ts";

/** The minor number of the API version that added each field. */
type Since = Readonly<Record<string, number>>;

const OF_SPEC: Since = {
  "TaskTemplate.ContainerSpec.Healthcheck.StartInterval": 44,
  "TaskTemplate.ContainerSpec.Privileges.Seccomp": 44,
  "TaskTemplate.ContainerSpec.Privileges.AppArmor": 44,
  "TaskTemplate.ContainerSpec.Privileges.NoNewPrivileges": 44,
  "TaskTemplate.ContainerSpec.OomScoreAdj": 46,
  "TaskTemplate.Resources.SwapBytes": 52,
  "TaskTemplate.Resources.MemorySwappiness": 52,
};
const OF_MOUNT: Since = {
  "BindOptions.CreateMountpoint": 42,
  "BindOptions.ReadOnlyNonRecursive": 44,
  "BindOptions.ReadOnlyForceRecursive": 44,
  "VolumeOptions.Subpath": 45,
  "TmpfsOptions.Options": 46,
  "ImageOptions.Subpath": 48,
};

/** Puts back the fields of `shown` that a client has dropped, because it is too old for them. */
export function withNewerFields(sent: DockerSpec, shown: DockerSpec, minor: number): DockerSpec {
  const restore = (fields: Since, into: unknown, from: unknown): unknown =>
    Object.entries(fields).reduce((all, [path, since]) => {
      const value = valueAt(all, path) ?? valueAt(from, path);
      const hasParent = valueAt(all, path.slice(0, path.lastIndexOf("."))) !== undefined;
      const isDropped = minor < since && value !== undefined && (hasParent || fields === OF_MOUNT);
      return isDropped ? withValue(all, path, value) : all;
    }, into);
  const mounts = sent.TaskTemplate.ContainerSpec.Mounts?.map((mount) => {
    const before = shown.TaskTemplate.ContainerSpec.Mounts?.find(
      ({ Source, Target }) => Source === mount.Source && Target === mount.Target,
    );
    return restore(OF_MOUNT, mount, before);
  });
  return withValues(restore(OF_SPEC, sent, shown), [["TaskTemplate.ContainerSpec.Mounts", mounts]]);
}

/** The API version of the first release of each major version of Docker's CLI. */
const OF_CLI = [
  [23, 42],
  [24, 43],
  [25, 44],
  [26, 45],
  [27, 46],
  [28, 48],
  [29, 52],
] as const;

/**
 * The API version whose fields a client knows. A new CLI negotiates the version of an old engine,
 * but it still sends newer fields. If it leaves one out, its user has removed it.
 */
export function knownMinor(minor: number, userAgent = ""): number {
  const major = Number(/^Docker-Client\/v?(\d+)\./.exec(userAgent)?.[1]);
  return Math.max(minor, OF_CLI.findLast(([first]) => major >= first)?.[1] ?? 0);
}
