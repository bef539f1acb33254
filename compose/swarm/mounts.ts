import { FILE_FOLDERS } from "../job/files.ts";
import { NETWORK_FILE_SYSTEMS } from "../job/data/top-volumes.ts";
import type { ConfigKind } from "../../state/config-content.ts";
import { VOLUME_NAME } from "../../state/names.ts";
import { duplicateOf } from "../../state/schemas/services/service.ts";
import type { ServiceFile, ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { stackLabels, swarmConfigName } from "../../state/swarm/names.ts";
import { engineVolumeName } from "../../state/tasks/volume.ts";
import { dockerError, rpcError, unsupported } from "./errors.ts";
import { nameInStack, ownLabels } from "./names.ts";
import { findFile } from "./references.ts";
import { checkChoice, type Context, inUnits, MIB, type Rows } from "./row.ts";
import type { DockerContainer, DockerFile, DockerMount } from "./shape.ts";

const TYPES = ["bind", "volume", "tmpfs", "image", "npipe", "cluster"];
const RECURSIONS = [
  ["NonRecursive", "disabled"],
  ["ReadOnlyNonRecursive", "writable"],
  ["ReadOnlyForceRecursive", "readonly"],
] as const;

export const MOUNT_ROWS: Rows<Pick<DockerContainer, "Mounts" | "Configs" | "Secrets">> = {
  Mounts: {
    read: (mounts = [], context) => {
      const twice = mounts[duplicateOf(mounts.map(({ Target = "" }) => Target)) ?? -1];
      if (twice !== undefined)
        context.refuse(
          rpcError("InvalidArgument", `ContainerSpec: duplicate mount point: ${twice.Target}`),
        );
      return { volumes: mounts.flatMap((mount) => readMount(mount, context) ?? []) };
    },
    show: (service, job) => service.volumes.map((volume) => showMount(volume, service, job)),
  },
  Configs: {
    read: (configs = [], context) => ({
      files: configs.flatMap(({ ConfigName, File }) =>
        readFile("config", ConfigName, File, context),
      ),
    }),
    show: (service, job) => showFiles("config", "ConfigName", service, job),
  },
  Secrets: {
    read: (secrets = [], context) => ({
      files: secrets.flatMap(({ SecretName, File }) =>
        readFile("secret", SecretName, File, context),
      ),
    }),
    show: (service, job) => showFiles("secret", "SecretName", service, job),
  },
};

function readMount(mount: DockerMount, context: Context): object | null {
  const {
    Type: kind,
    Source: source = "",
    Target: target = "",
    ReadOnly: readOnly = false,
  } = mount;
  checkChoice(context, kind, TYPES, `invalid MountType: "${kind}"`);
  switch (kind) {
    case "bind": {
      const propagation = mount.BindOptions?.Propagation?.toLowerCase();
      const recursive = RECURSIONS.find(([field]) => mount.BindOptions?.[field] === true)?.[1];
      return { kind, source, target, readOnly, propagation, recursive, shared: false };
    }
    case "volume":
      if (source === "") return { kind: "anonymous", target, readOnly };
      return {
        kind: "named",
        ...volumeName(context.job, source),
        target,
        readOnly,
        ...readVolumeOptions(mount, context),
      };
    case "tmpfs": {
      const { SizeBytes, Mode } = mount.TmpfsOptions ?? {};
      return { kind, target, sizeMib: inUnits(SizeBytes, MIB) ?? null, mode: Mode };
    }
    case "image":
      return { kind, source, target, subpath: mount.ImageOptions?.Subpath };
    default:
      return null;
  }
}

function volumeName(job: string, source: string): object {
  const own = nameInStack(job, source) ?? "";
  if (VOLUME_NAME.test(own)) return { name: own };
  // The prefix keeps the volumes `data` and `<job>_data` apart in an exported file.
  return { name: `named-${source.replaceAll(/[^\w.-]/g, "")}`.slice(0, 128), engineName: source };
}

function readVolumeOptions({ VolumeOptions = {} }: DockerMount, context: Context): object {
  const { Name: name = "local", Options: options } = VolumeOptions.DriverConfig ?? {};
  return {
    driver: name === "local" && options === undefined ? null : { name, options: options ?? {} },
    labels: ownLabels(VolumeOptions.Labels, context),
    noCopy: VolumeOptions.NoCopy,
    subpath: VolumeOptions.Subpath,
    shared: NETWORK_FILE_SYSTEMS.has(options?.["type"] ?? ""),
  };
}

function showMount(volume: VolumeSpec, service: ServiceSpec, job: string): object {
  const common = {
    Type: volume.kind,
    Target: volume.target,
    ReadOnly: "readOnly" in volume && volume.readOnly,
  };
  switch (volume.kind) {
    case "anonymous":
      return { ...common, Type: "volume" };
    case "bind": {
      const below = Object.fromEntries(
        RECURSIONS.map(([field, mode]) => [field, volume.recursive === mode]),
      );
      return {
        ...common,
        Source: volume.source,
        BindOptions: { Propagation: volume.propagation, ...below },
      };
    }
    case "image":
      return { ...common, Source: volume.source, ImageOptions: { Subpath: volume.subpath } };
    case "tmpfs":
      return {
        ...common,
        TmpfsOptions: { SizeBytes: (volume.sizeMib ?? 0) * MIB, Mode: volume.mode },
      };
    case "named": {
      const { driver, labels, isExternal } = volume;
      const VolumeOptions = {
        NoCopy: volume.noCopy,
        Labels: isExternal === true ? labels : { ...stackLabels(job, service), ...labels },
        Subpath: volume.subpath,
        DriverConfig: driver && { Name: driver.name, Options: driver.options },
      };
      return { ...common, Type: "volume", Source: engineVolumeName(job, volume), VolumeOptions };
    }
  }
}

function readFile(
  kind: ConfigKind,
  name: string,
  file: DockerFile,
  context: Context,
): readonly ServiceFile[] {
  const { job, references, old, refuse } = context;
  if (file === undefined) {
    refuse(rpcError("InvalidArgument", `malformed ${kind} reference, no target provided`));
    return [];
  }
  const owner = findFile(references, kind, job, name)?.job;
  if (owner !== undefined && owner !== job) {
    const hint = `Create one for both with \`docker ${kind} create\`.`;
    refuse(
      unsupported(`the ${kind} ${name} in this service`, `it belongs to the job ${owner}`, hint),
    );
  }
  if (!/^\d*$/.test(file.UID + file.GID))
    refuse(dockerError(400, `File.UID and File.GID of the ${kind} ${name} must be numbers`));
  const content = old?.files.find((each) => each.kind === kind && fileName(job, each) === name) ?? {
    kind,
    external: owner === undefined,
    name: owner === undefined ? name : name.slice(owner.length + 1),
    version: 0,
    isFolder: false,
  };
  const target = file.Name.startsWith("/") ? file.Name : FILE_FOLDERS[kind] + (file.Name || name);
  return [{ ...content, target, uid: Number(file.UID), gid: Number(file.GID), mode: file.Mode }];
}

function fileName(job: string, { external, name }: ServiceFile): string {
  return swarmConfigName({ job: external ? null : job, name });
}

function showFiles(
  kind: ConfigKind,
  nameField: string,
  { files }: ServiceSpec,
  job: string,
): readonly object[] {
  return files
    .filter((file) => file.kind === kind)
    .map((file) => {
      const short = file.target.split("/").at(-1) ?? "";
      const Name = short !== "" && FILE_FOLDERS[kind] + short === file.target ? short : file.target;
      const File = { Name, UID: String(file.uid), GID: String(file.gid), Mode: file.mode };
      return { File, [nameField]: fileName(job, file) };
    });
}
