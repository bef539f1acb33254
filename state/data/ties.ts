import { isLoopbackHost } from "../../lib/net/loopback.ts";
import { listInWords } from "../../lib/words.ts";
import { nameOfVolume } from "../indexes.ts";
import { hasSwarmMeaning, type Job } from "../jobs/job.ts";
import { isStep } from "../jobs/steps.ts";
import type { NodeRecord } from "../nodes/node-record.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { primariesOf } from "../schemas/services/sidecar.ts";
import type { tieKindSchema } from "../schemas/tasks/reason.ts";
import { constraintsOf, holds } from "../services/constraint.ts";
import { mountsSocket } from "../services/docker-socket.ts";
import { isGlobal } from "../services/slots.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Task } from "../tasks/task.ts";
import { anonymousName, type VolumeRecord } from "../tasks/volume.ts";
import { settingOf, type Use, usesOf, wantsCopies } from "./protection.ts";
import type { DataState } from "./records.ts";

/* Decides what keeps a task on its machine, besides named volumes and paths. See decision 0143. */

export type TieKind = DataOf<typeof tieKindSchema>;

/**
 * Returns why the service needs the machine on which it runs, without the ties that its file has
 * released. An image's volume appears after the first start. Ties hold from feature level 5 on.
 */
export function tiesOf(state: DataState, job: Job, service: ServiceSpec): readonly TieKind[] {
  const hasVolume = state.volumes
    .where(nameOfVolume, anonymousName(job.name, service.name))
    .some((record) => usesOf(state, record).some(isKept));
  return [...(hasVolume ? (["anonymous-volume"] as const) : []), ...machineTies(job, service)];
}

/** The ties that are no data. The replicas of a larger service cannot count on one machine. */
export function machineTies(job: Pick<Job, "origin">, service: ServiceSpec): readonly TieKind[] {
  const { replicas, isUntied, oneOff, ports, options, dockerApi } = service;
  if (replicas > 1 || isUntied || oneOff || isGlobal(service) || hasSwarmMeaning(job)) return [];
  const ties: TieKind[] = [];
  if (ports.some(({ address }) => address && isLoopbackHost(address))) ties.push("loopback-port");
  if (options.networkMode === "host") ties.push("host-network");
  if (options.extraHosts?.some((each) => each.endsWith(":host-gateway"))) ties.push("host-gateway");
  // The Docker API of the cluster is the same on every node.
  if (dockerApi === undefined && mountsSocket(service)) ties.push("engine-socket");
  return ties;
}

function isKept(use: Use): boolean {
  return !hasSwarmMeaning(use.job) && settingOf(use)?.copies !== 0 && !isUnread(use);
}

/** A step that uses the image of a database has its volume too, but only a sidecar can read it. */
export function isUnread({ job, service }: Use): boolean {
  return (
    isStep(job.spec, service.name) &&
    !job.spec.services.some(({ options }) => primariesOf(options).includes(service.name))
  );
}

/** Whether the slot runs only on the record's node. */
export function isTied(state: DataState, record: VolumeRecord): boolean {
  if (record.anonymous === undefined || record.lineage?.break !== undefined) return true;
  if (record.mirrorSet !== undefined || record.anonymous.isTied || wantsCopies(state, record))
    return true;
  return state.featureLevel >= 5 && usesOf(state, record).some(isKept);
}

/** Returns the task that shows which machine the service needs. The history must keep it. */
export function anchorOf(state: DataState, job: Job, service: ServiceSpec): Task | undefined {
  if (state.featureLevel < 5 || machineTies(job, service).length === 0) return undefined;
  const tasks = state.slotsOfJob(job.name).get(service.name)?.get(1);
  // A resumed task has replaced the record of its own earlier run.
  return tasks?.findLast(
    ({ startedAtMs, trial, resumptions }) =>
      resumptions !== undefined || (startedAtMs !== null && trial === undefined),
  );
}

export interface TiedNode {
  readonly node: NodeRecord;
  readonly ties: readonly TieKind[];
}

/**
 * Returns the node on which these services, which run together, must stay although they have no
 * data. Null if they are free, also because the node leaves or a constraint excludes it.
 */
export function tiedNode(
  state: DataState,
  job: Job,
  services: readonly ServiceSpec[],
): TiedNode | null {
  const id = services.flatMap((each) => anchorOf(state, job, each)?.node ?? [])[0];
  const node = id === undefined ? undefined : state.nodes.get(id);
  if (node === undefined || node.leaving) return null;
  if (!services.flatMap(constraintsOf).every((each) => holds(each, node))) return null;
  return { node, ties: [...new Set(services.flatMap((each) => machineTies(job, each)))] };
}

const TIE_WORDS: Readonly<Record<TieKind, string>> = {
  "anonymous-volume": "an anonymous volume",
  "loopback-port": "a loopback port",
  "host-network": "the host's network",
  "host-gateway": "host-gateway",
  "engine-socket": "the engine's socket",
};

export function tiesInWords(ties: readonly TieKind[]): string {
  return listInWords(ties.map((each) => TIE_WORDS[each]));
}

/** Returns the line of a service that releases these ties. */
export function freeingLine(ties: readonly TieKind[]): string {
  const keys = ties.map((each) =>
    each === "anonymous-volume" ? "data: {copies: 0}" : "tied: false",
  );
  return `x-orch: {${[...new Set(keys)].join(", ")}}`;
}

/** Says what releases these ties, and at which price. */
export function freeingText(ties: readonly TieKind[]): string {
  const price = ties.includes("anonymous-volume") ? ", and it then starts empty elsewhere" : "";
  return `\`${freeingLine(ties)}\` frees it${price}`;
}
