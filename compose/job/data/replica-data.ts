import { hasNamePerSlot, isTogether } from "../../../state/data/replicas.ts";
import { isGlobal } from "../../../state/services/slots.ts";
import type { ServiceSpec, VolumeSpec } from "../../../state/spec.ts";
import type { Reading } from "../../document/problem.ts";
import { type DataUse, labelOf } from "./data-use.ts";
import { refuse } from "../reading.ts";

/** Gives each `x-orch.replicas` to all mounts of its data, because they must agree on its place. */
export function withReplicaChoices(
  reading: Reading,
  services: readonly ServiceSpec[],
  uses: readonly DataUse[],
): readonly ServiceSpec[] {
  const choices = new Map<string, NonNullable<DataUse["own"]["replicas"]>>();
  for (const use of uses) {
    const {
      data,
      own: { replicas },
    } = use;
    if (replicas === undefined) continue;
    const other = data && choices.get(data.name);
    const obstacle =
      other && other.choice !== replicas.choice
        ? `${other.field.path} says ${other.choice}`
        : obstacleOf(use, replicas.choice);
    if (obstacle !== null)
      refuse(
        reading,
        replicas.field,
        `${labelOf(use.mount)} cannot have replicas: ${replicas.choice}, because ${obstacle}`,
        "Remove the key.",
      );
    else if (data?.isRelative === false) choices.set(data.name, replicas);
  }
  if (choices.size === 0) return services;
  const byMount = new Map(uses.map(({ mount, data }) => [mount, data && choices.get(data.name)]));
  const withChoice = (mount: VolumeSpec): VolumeSpec => {
    const replicas = byMount.get(mount)?.choice;
    return replicas && "shared" in mount ? { ...mount, replicas } : mount;
  };
  return services.map((before) => {
    const service = { ...before, volumes: before.volumes.map(withChoice) };
    for (const mount of service.replicas > 1 && isTogether(service) ? before.volumes : []) {
      const given = byMount.get(mount);
      if (given?.choice !== "own" || hasNamePerSlot(mount)) continue;
      const message = `the replicas of ${service.name} share other data, so they run on one node, which has ${labelOf(mount)} only once`;
      refuse(
        reading,
        given.field,
        message,
        'Use a volume with a name for each replica, such as `name: "cache-{{.Task.Slot}}"`.',
      );
    }
    return service;
  });
}

function obstacleOf({ service, mount, data }: DataUse, choice: "share" | "own"): string | null {
  if ("shared" in mount && mount.shared) return "it is on storage that all nodes share";
  if (data?.isRelative === true)
    return choice === "own" ? "all replicas share a relative path" : null;
  if (choice === "own") return null;
  if (isGlobal(service)) return `the global service ${service.name} runs on every node`;
  if (hasNamePerSlot(mount)) return "each replica has another volume";
  return data === undefined ? "this mount writes no data" : null;
}
