import { createHash } from "node:crypto";
import type { HostConfig, MountSettings } from "dockerode";
import { present } from "../../lib/assert.ts";
import type { VolumeSpec } from "../../state/spec.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import { engineVolumeName } from "../../state/tasks/volume.ts";
import type { ContainerSpec } from "../engine.ts";
import { boundVolume, setOfTarget } from "../worker/mirrored-mounts.ts";

const MIB = 1024 * 1024;

const RECURSION_FIELDS = {
  disabled: "NonRecursive",
  writable: "ReadOnlyNonRecursive",
  readonly: "ReadOnlyForceRecursive",
} as const;

type Named = Extract<VolumeSpec, { kind: "named" }>;

/**
 * Returns the fields of the Engine API for the volumes and files of a container. `sources` says
 * where on the machine each file is.
 */
export function mountFields(
  spec: ContainerSpec,
  sources: readonly string[],
): Pick<HostConfig, "Mounts" | "Binds"> {
  const binds = spec.volumes.filter((volume) => isBind(volume));
  return {
    Mounts: [
      ...spec.volumes.flatMap((volume) => (isBind(volume) ? [] : [mountOf(spec, volume)])),
      ...spec.files.map(({ target }, i): MountSettings => {
        const source = present(sources[i], "each file of a container is on the machine");
        return { Type: "bind", Source: source, Target: target, ReadOnly: true };
      }),
    ],
    ...(binds.length === 0 ? {} : { Binds: binds.map((volume) => bindOf(spec.job, volume)) }),
  };
}

/**
 * The name of an anonymous volume. As with Compose, the next container of the slot gets the same
 * volume, but a job or service that was removed and is run again gets a new one.
 */
export function anonymousVolumeName(
  { slot, volumesSinceMs = 0 }: Pick<ContainerSpec, "slot" | "volumesSinceMs">,
  target: string,
): string {
  const path = target.replace(/\/+$/u, "");
  return `${slot}_${createHash("sha256").update(`${volumesSinceMs}${path}`).digest("hex").slice(0, 16)}`;
}

type Labelled = Extract<VolumeSpec, { kind: "named" | "bind" }>;

/**
 * Only the older field `Binds` can set SELinux labels. It is used for nothing else, because it
 * makes the engine create a missing folder at every start. `Binds` cannot mount a subfolder of a
 * volume: it would mount the whole volume.
 */
function isBind(volume: VolumeSpec): volume is Labelled {
  if (volume.kind === "named" && volume.subpath !== undefined) return false;
  return (volume.kind === "named" || volume.kind === "bind") && volume.selinux !== undefined;
}

function bindOf(job: string, volume: Labelled): string {
  const source = volume.kind === "bind" ? volume.source : engineVolumeName(job, volume);
  const options = [volume.readOnly ? "ro" : "rw"];
  if (volume.selinux !== undefined) options.push(volume.selinux);
  if (volume.kind === "bind" && volume.propagation !== undefined) options.push(volume.propagation);
  if (volume.kind === "named" && volume.noCopy === true) options.push("nocopy");
  return `${source}:${volume.target}:${options.join(",")}`;
}

function mountOf(spec: ContainerSpec, volume: VolumeSpec): MountSettings {
  const { target } = volume;
  switch (volume.kind) {
    case "tmpfs": {
      const { sizeMib, mode } = volume;
      const mount = { Type: "tmpfs", Source: "", Target: target } as const;
      if (sizeMib === null && mode === undefined) return mount;
      const SizeBytes = (sizeMib ?? 0) * MIB;
      return { ...mount, TmpfsOptions: { SizeBytes, Mode: mode ?? 0o1777 } };
    }
    case "bind": {
      const { source, readOnly, propagation, recursive } = volume;
      const mount = { Type: "bind", Source: source, Target: target, ReadOnly: readOnly } as const;
      if (propagation === undefined && recursive === undefined) return mount;
      const below = recursive === undefined ? {} : { [RECURSION_FIELDS[recursive]]: true };
      return { ...mount, BindOptions: { Propagation: propagation ?? "rprivate", ...below } };
    }
    case "image": {
      const { source, subpath } = volume;
      const mount = { Type: "image", Source: source, Target: target, ReadOnly: true } as const;
      return { ...mount, ...(subpath === undefined ? {} : { ImageOptions: { Subpath: subpath } }) };
    }
    case "anonymous": {
      // The engine removes a volume without a name together with its container.
      const Source = spec.oneOff === undefined ? anonymousVolumeName(spec, target) : "";
      const mount = { Type: "volume", Source, Target: target, ReadOnly: volume.readOnly } as const;
      const set = Source === "" ? undefined : setOfTarget(spec, null);
      if (set === undefined) return mount;
      const { engineName, driver } = boundVolume(set, Source);
      return { ...mount, Source: engineName, ...volumeOptions({ driver }) };
    }
    case "named": {
      const Source = engineVolumeName(spec.job, volume);
      const mount = { Type: "volume", Source, Target: target, ReadOnly: volume.readOnly } as const;
      return { ...mount, ...volumeOptions(withStackLabel(spec, volume)) };
    }
  }
}

/** Scripts find the volumes of a stack by its label. */
function withStackLabel({ job, swarm }: ContainerSpec, volume: Named): Named {
  if (swarm?.isInStack !== true || volume.isExternal === true) return volume;
  return { ...volume, labels: { [STACK_LABEL]: job, ...volume.labels } };
}

function volumeOptions(
  volume: Pick<Named, "driver" | "labels" | "noCopy" | "subpath">,
): Pick<MountSettings, "VolumeOptions"> {
  const { driver, labels, noCopy, subpath } = volume;
  if (driver === null && labels === undefined && noCopy === undefined && subpath === undefined)
    return {};
  return {
    VolumeOptions: {
      NoCopy: noCopy === true,
      Labels: { ...labels },
      DriverConfig: { Name: driver?.name ?? "", Options: { ...driver?.options } },
      ...(subpath === undefined ? {} : { Subpath: subpath }),
    },
  };
}
