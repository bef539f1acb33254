import { isGlobal } from "../services/slots.ts";
import type { ServiceSpec, VolumeSpec } from "../spec.ts";
import { dueSeeds, isSeeded } from "./seeds.ts";
import type { Task } from "./task.ts";
import { newMounts, type VolumeRecord } from "./volume.ts";

/*
 * Before a task is stopped for its replacement, a check makes sure that the replacement's node has
 * the image, the paths and the devices. A check is a successor that never gets a container. It is
 * `complete` or `rejected` in the end. See decision 0052.
 */

/**
 * Returns the spec of a check. It has no ports, addresses, reservations, data or lease, so it
 * competes for nothing with the task that still runs. `find` looks up a volume's record by key.
 */
export function checkSpec(
  { job, slot, spec, mirrored = [] }: Pick<Task, "job" | "slot" | "spec" | "mirrored">,
  find: (key: string) => VolumeRecord | undefined,
): ServiceSpec {
  const { name, type, image, pull, imagePin, driver, replicas, restart, stopGraceMs } = spec;
  const { platform, devices, privileged } = spec.options;
  const unused = isGlobal(spec) ? undefined : { isUsed: false };
  const created = newMounts({ job, slot, spec }, (key) => find(key) ?? unused);
  const seeds = dueSeeds({ job, spec }, find);
  const isFilled = (volume: VolumeSpec): boolean =>
    volume.kind === "bind" && seeds.some((seed) => isSeeded(volume.source, seed));
  const volumes = spec.volumes.filter(
    (each) =>
      !created.includes(each.target) &&
      !isFilled(each) &&
      // Mirrored data is not at its path or under its name in the engine.
      !mirrored.some(({ target }) => target === each.target),
  );
  return {
    name,
    type,
    image,
    ...(pull !== undefined && { pull }),
    ...(imagePin !== undefined && { imagePin }),
    entrypoint: null,
    command: null,
    environment: {},
    workingDir: null,
    volumes: volumes.flatMap((volume) => mustExist(volume, spec)),
    files: [],
    limits: { cpuMilli: null, memoryMib: null },
    stopGraceMs,
    options: {
      ...(platform !== undefined && { platform }),
      // The engine starts a privileged container without the devices that are missing.
      ...(devices !== undefined && privileged !== true && { devices }),
    },
    health: null,
    driver,
    ports: [],
    replicas,
    reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 },
    restart,
    constraints: [],
    partition: "at-least-one",
    dependsOn: [],
  };
}

/** Keeps a mount that the engine does not create. As a `shared` one, it is nobody's data. */
function mustExist(volume: VolumeSpec, { dockerApi }: ServiceSpec): readonly VolumeSpec[] {
  if (volume.kind === "image") return [volume];
  // A check has no labels, so it would fill such a template with the wrong text.
  if (JSON.stringify(volume).includes(".Service.Labels")) return [];
  if (volume.kind === "named") return volume.isExternal ? [{ ...volume, shared: true }] : [];
  if (volume.kind !== "bind" || volume.selinux !== undefined) return [];
  const isRelayed = dockerApi !== undefined && volume.source.endsWith(".sock");
  return isRelayed ? [] : [{ ...volume, shared: true }];
}

export function isPassedCheck({ isCheck, state }: Task): boolean {
  return isCheck === true && state === "complete";
}

/** Returns the newest check that has passed for the replacement of the slot's current task. */
export function passedCheck(slot: readonly Task[]): Task | undefined {
  const current = slot.at(-1);
  return slot.findLast((task) => isPassedCheck(task) && task.previous === current?.id);
}

/** Whether the stop of this task would interrupt something that works. */
export function isWorking({ state, pause }: Task): boolean {
  return state === "running" && pause !== "restart";
}
