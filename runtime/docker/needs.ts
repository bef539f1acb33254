import { mkdir, stat } from "node:fs/promises";
import type Docker from "dockerode";
import { codeOf, type Fault, fault, OrchError } from "../../lib/errors.ts";
import { INTERFACE_OPTION } from "../../state/schemas/overlay/network.ts";
import { engineVolumeName } from "../../state/tasks/volume.ts";
import { closeHomes } from "../private-homes.ts";
import type { ContainerSpec, EngineStorage } from "../engine.ts";
import type { EngineAddress } from "./address.ts";
import { CALL_MS, isPodman, statusOf, withTimeout } from "./client.ts";
import { anonymousVolumeName } from "./mounts.ts";
import { mirrorPath } from "../../state/data/mirror-sets.ts";
import { setOfTarget } from "../worker/mirrored-mounts.ts";

/** Prepares an engine for a container, and checks what the engine would not check itself. */

type ApiVersion = readonly [major: number, minor: number];

/** Options that older engines ignore, with the API version that introduced them. */
const NEWER: readonly {
  readonly what: string;
  readonly api: ApiVersion;
  readonly isUsed: (spec: ContainerSpec) => boolean;
}[] = [
  {
    what: "a volume of the type image",
    api: [1, 48],
    isUsed: ({ volumes }) => volumes.some(({ kind }) => kind === "image"),
  },
  {
    what: "gw_priority or interface_name",
    api: [1, 48],
    isUsed: ({ networks = [] }) =>
      networks.some(
        ({ gatewayPriority, endpointOptions }) =>
          gatewayPriority !== undefined || endpointOptions?.[INTERFACE_OPTION] !== undefined,
      ),
  },
  {
    what: "a network without IPv4",
    api: [1, 48],
    isUsed: ({ networks = [] }) => networks.some(({ hasIpv4 }) => hasIpv4 === false),
  },
  {
    what: "the subpath of a volume",
    api: [1, 45],
    isUsed: ({ volumes }) =>
      volumes.some((volume) => volume.kind === "named" && volume.subpath !== undefined),
  },
  {
    what: "the MAC address of a network",
    api: [1, 44],
    isUsed: ({ networks = [] }) => networks.some(({ macAddress }) => macAddress !== undefined),
  },
  {
    what: "recursive: readonly",
    api: [1, 44],
    isUsed: ({ volumes }) =>
      volumes.some((volume) => volume.kind === "bind" && volume.recursive === "readonly"),
  },
  { what: "annotations", api: [1, 43], isUsed: ({ options }) => options.annotations !== undefined },
  { what: "platform", api: [1, 41], isUsed: ({ options }) => options.platform !== undefined },
];

/** Whether a version such as `1.41` is older than `than`. */
export function isOlder(version: string, than: ApiVersion): boolean {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  return major === than[0] ? minor < than[1] : major < than[0];
}

/**
 * Throws OrchError `engine-refused` if the engine is too old for an option, or lacks a volume that
 * is external or should have data. The engine itself would ignore the option or create the volume.
 */
export async function requireNeeds(client: Docker, spec: ContainerSpec): Promise<void> {
  const newest = NEWER.find(({ isUsed }) => isUsed(spec));
  if (newest !== undefined) {
    const { ApiVersion: version } = await withTimeout(CALL_MS, () => client.version());
    if (isOlder(version, newest.api)) {
      const message = `${spec.slot} needs ${newest.what}, for which the engine of this node is too old`;
      const hint = `Update the engine. It has API version ${version}, but ${newest.api.join(".")} is needed.`;
      throw new OrchError(fault("engine-refused", message, hint, { task: spec.task }));
    }
  }
  for (const volume of spec.volumes) {
    if (volume.kind !== "named" || volume.isExternal !== true) continue;
    const name = engineVolumeName(spec.job, volume);
    if (!(await hasVolume(client, name))) throw new OrchError(externalMissing(name, spec));
  }
  for (const name of spec.usedVolumes) {
    if (!(await hasVolume(client, name))) throw new OrchError(dataMissing(name, spec));
  }
  await requireAnonymous(client, spec);
}

/** One volume is enough, because recovered data lacks those that a later version has added. */
async function requireAnonymous(client: Docker, spec: ContainerSpec): Promise<void> {
  const { usedAnonymous = [], slot, job, service, task } = spec;
  if (usedAnonymous.length === 0) return;
  for (const target of usedAnonymous)
    if (await hasVolume(client, anonymousVolumeName(spec, target))) return;
  const message = `The anonymous volume of ${slot} is no longer on this node`;
  const hint = `If it has a copy or a backup, \`orch status\` says how to start from that. To start empty, run \`orch volume forget ${job}.${service}\`.`;
  throw new OrchError(fault("engine-refused", message, hint, { task, isAnonymousMissing: true }));
}

/**
 * Creates the folders of new mounts. If that fails, the engine refuses the container and names the
 * folder. Does nothing for a remote engine, whose folders are on another machine.
 */
export async function createFolders(address: EngineAddress, spec: ContainerSpec): Promise<void> {
  if (address.kind !== "socket") return;
  for (const volume of spec.volumes) {
    if (volume.kind !== "bind" || !spec.newMounts.includes(volume.target)) continue;
    await mkdir(volume.source, { recursive: true }).catch(() => undefined);
    await closeHomes();
  }
}

/** Creates the folders that a container's anonymous volumes bind, if these are in a mirror set. */
export async function createMirrored(spec: ContainerSpec): Promise<void> {
  const set = spec.oneOff === undefined ? setOfTarget(spec, null) : undefined;
  if (set === undefined) return;
  for (const { target } of spec.volumes.filter(({ kind }) => kind === "anonymous"))
    await mkdir(mirrorPath(set, anonymousVolumeName(spec, target)), { recursive: true });
}

/**
 * Creates the volumes whose mounts cannot name a volume driver: those with SELinux labels, and all
 * of Podman. The engine would create an ordinary volume instead of, for example, a volume on a
 * network file system.
 */
export async function createLabelled(client: Docker, spec: ContainerSpec): Promise<void> {
  for (const volume of spec.volumes) {
    if (volume.kind !== "named") continue;
    const { driver, labels, isExternal } = volume;
    if (isExternal === true || (driver === null && labels === undefined)) continue;
    if (volume.selinux === undefined && !(await isPodman(client))) continue;
    await withTimeout(CALL_MS, (abortSignal) =>
      client.createVolume({
        Name: engineVolumeName(spec.job, volume),
        Driver: driver?.name ?? "local",
        DriverOpts: { ...driver?.options },
        Labels: { ...labels },
        abortSignal,
      }),
    );
  }
}

async function hasVolume(client: Docker, name: string): Promise<boolean> {
  try {
    await withTimeout(CALL_MS, (abortSignal) => client.getVolume(name).inspect({ abortSignal }));
    return true;
  } catch (error) {
    if (statusOf(error) === 404) return false;
    throw error;
  }
}

function externalMissing(name: string, { slot, task }: ContainerSpec): Fault {
  const message = `${slot} needs the volume "${name}", which does not exist on this node`;
  const hint = `Create it with \`docker volume create ${name}\`, or remove \`external\` from the file.`;
  return fault("engine-refused", message, hint, { task, volume: name });
}

/** The fault if the service would start without its data. */
function dataMissing(name: string, { slot, task }: ContainerSpec): Fault {
  const message = `The volume ${name} of ${slot} is not on this node's engine, although the service has had data in it`;
  const hint = `If the data is lost or no longer needed, run \`orch volume forget ${name} --slot N\` to start with an empty volume. \`orch volume ls\` shows the slot.`;
  return fault("engine-refused", message, hint, { task, volume: name });
}

/**
 * Throws OrchError `engine-refused` if the machine lacks a path or a device that a container needs.
 * Does nothing if the engine sees other files than this process.
 */
export async function requireMachine(storage: EngineStorage, spec: ContainerSpec): Promise<void> {
  const { slot, task, volumes, options } = spec;
  const paths = volumes.flatMap((volume) => (volume.kind === "bind" ? volume.source : []));
  const devices = (options.devices ?? []).flatMap((text) => /^\/[^:]*/u.exec(text)?.[0] ?? []);
  for (const path of [...paths, ...devices]) {
    if (!(await isMissing(path))) continue;
    const folder = await storage.folder();
    if (folder === null || (await isMissing(folder))) return;
    const what = paths.includes(path) ? "path" : "device";
    const message = `${slot} needs the ${what} ${path}, which does not exist on this node`;
    const hint = "Provide it there, or keep the service away from that node with a constraint.";
    throw new OrchError(fault("engine-refused", message, hint, { task }));
  }
}

/** A path that this user may not look at does not count as missing. */
export function isMissing(path: string): Promise<boolean> {
  return stat(path).then(
    () => false,
    (error: unknown) => codeOf(error) === "ENOENT",
  );
}
