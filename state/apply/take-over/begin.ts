import { present } from "../../../lib/assert.ts";
import { type Fault, fault } from "../../../lib/errors.ts";
import type { CommandOf } from "../../command.ts";
import { provenanceOf } from "../../data/provenance.ts";
import type { Part, TakeOver } from "../../data/records.ts";
import { endangeredRecords } from "../../job-snapshots/snapshots.ts";
import { reachedFrom } from "../../jobs/steps.ts";
import type { NodeRecord } from "../../nodes/node-record.ts";
import { type Outcome, refused } from "../../outcome.ts";
import { needsEngine, networkKey, networksOf } from "../../overlay/networks.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Change, Tables } from "../../tables/tables.ts";
import { sourcesIn } from "../../tasks/seeds.ts";
import { anonymousName, dataMounts, plainTarget, volumeKey } from "../../tasks/volume.ts";
import { newOperation, queue, volumesOf } from "../data/requests.ts";
import { newRecord } from "../data/volumes.ts";
import {
  type Fate,
  fatesOf,
  foldersOf,
  type Pair,
  pairsOf,
  type Project,
} from "../../take-over/match.ts";
import { conflict, refuseBeside, refuseTakeOver } from "../../take-over/refusals.ts";
import { putTakeOver } from "./steps.ts";
import { withImpliedSharing } from "../../data/replicas.ts";
import { keepTakenPorts } from "../overlay/kept-ports.ts";

type Put = CommandOf<"job-put">;

/** Calls `put`, unless a new job would leave the data of Compose behind. May begin a take-over. */
export function withCompose(
  tables: Tables,
  command: Put,
  change: Change,
  put: (command: Put) => Outcome,
): Outcome {
  const { compose, spec } = command;
  if (compose === undefined) return put(command);
  const last = tables.takeOvers.rows.get(spec.name);
  const exists = tables.jobs.rows.has(spec.name);
  // The job has changed the data since, so the images of these containers may no longer fit it.
  const spent = new Set(last?.phase === "done" ? last.containers.map(({ id }) => id) : []);
  const found = (exists ? [] : compose.projects).flatMap((project) => {
    const containers = project.containers.filter(
      ({ id, isRunning }) => isRunning || !spent.has(id),
    );
    const node = tables.nodes.rows.get(project.node);
    return node === undefined ? [] : { node, project: { ...project, containers } };
  });
  if (!compose.isTakeOver) {
    const [first] = found.flatMap(
      (f) => refuseBeside(tables.data, command, f.project, f.node) ?? [],
    );
    return first === undefined ? put(command) : refused(first);
  }
  const [chosen] = found;
  if (chosen === undefined || (last?.phase === "done" && chosen.project.containers.length === 0))
    return refused(nothingToTake(spec.name, last));
  const shared = withImpliedSharing(tables.data, command, spec);
  const refusal = refuseTakeOver(shared, chosen.project, chosen.node);
  return refusal === null ? begin(tables, { command, ...chosen }, change, put) : refused(refusal);
}

function nothingToTake(job: string, last: TakeOver | undefined): Fault {
  if (last?.phase === "done")
    return fault("conflict", `${job} has been taken over already`, "Leave out --take-over.", {
      job,
    });
  const hint = `To replace it by the Compose project, first run \`orch down ${job}\`. To update it, leave out --take-over.`;
  return fault("conflict", `Job "${job}" exists already, so nothing was taken over`, hint, { job });
}

interface Beginning {
  readonly command: Put;
  readonly project: Project;
  readonly node: NodeRecord;
}

function begin(
  tables: Tables,
  { command, project, node }: Beginning,
  change: Change,
  put: (command: Put) => Outcome,
): Outcome {
  const job = command.spec.name;
  const pairs = pairsOf(command.spec, project);
  const folders = foldersOf(command.spec, fatesOf(job, pairs));
  const services = command.spec.services.map((each) => asUnderCompose(each, pairs, folders));
  const spec = { ...command.spec, services };
  const fates = fatesOf(job, pairsOf(spec, project));
  const names = dataOf(job, fates);
  const rival = names
    .flatMap((name) => tables.volumes.rows.get(volumeKey(name, 1)) ?? [])
    .find((record) => record.node !== node.id || record.mirrorSet !== undefined);
  if (rival !== undefined) {
    const message = `Cannot take ${job} over, because the cluster has other data for ${rival.name} ${rival.mirrorSet ? "in a mirror " : ""}on ${rival.nodeName}`;
    const hint = `If Compose's data is the right one, first run \`orch volume forget ${rival.name}\`.`;
    return refused(conflict(spec, node, message, hint));
  }
  const ran = pairs.flatMap(({ service, container: { pin } }) =>
    pin === null ? [] : ({ service: service.name, source: "engine", pin } as const),
  );
  // The first image of a service counts.
  const images = [...ran, ...(command.images ?? [])];
  const outcome = put({ ...command, spec, images, caller: node.id });
  if (outcome.kind === "refused") return outcome;
  const working = project.containers.flatMap(({ ports }) => ports);
  keepTakenPorts(tables, job, node, working, change);
  const anonymous = fates.flatMap(({ kind, mount, service, container: { slot } }) =>
    kind === "anonymous"
      ? { volume: mount.source, service: service.name, slot, target: plainTarget(mount.target) }
      : [],
  );
  recordData(tables, { spec, node, names, anonymous }, change);
  const containers = project.containers.map(({ id, name, isRunning, restart, ports }) => {
    const service = pairs.find(({ container }) => container.id === id)?.service;
    const needs = service && reachedFrom(spec, service, (s) => s.dependsOn.map((d) => d.service));
    const isAwaited = services.some(({ dependsOn }) =>
      dependsOn.some((each) => each.service === service?.name && each.condition === "healthy"),
    );
    const place = { service: service?.name ?? "", rank: needs?.size ?? 0, isAwaited };
    return { id, name, isRunning, restart, ports, ...place };
  });
  const work = { job, containers, anonymous, folders, node: node.id, nodeName: node.name };
  const joined = tables.cluster.featureLevel >= 5 && { networks: keptNetworks(spec, project) };
  const times = { startedAtMs: change.timeMs, phaseAtMs: change.timeMs };
  const snapshot = command.skipsSnapshot ? null : queueSnapshot(tables, work, change);
  const begun = { ...work, ...joined, ...times, snapshot };
  putTakeOver(tables, { ...begun, phase: "prepare", failure: null }, change);
  return outcome;
}

/** An engine gives a subnet to only one network, and a neighbour finds only what is in its own. */
function keptNetworks({ name, services }: JobSpec, { sharedNetworks = [] }: Project): string[] {
  const kept = services.flatMap(networksOf).flatMap((network) => {
    const key = networkKey(name, network);
    return needsEngine(network) || sharedNetworks.includes(key) ? key : [];
  });
  return [...new Set(kept)];
}

/** Leads the relative paths to Compose's folders, which need no first content. */
function asUnderCompose(
  { seeds = [], pull, ...service }: ServiceSpec,
  pairs: readonly Pair[],
  folders: TakeOver["folders"],
): ServiceSpec {
  const volumes = service.volumes.map((volume) => {
    const folder = folders.find((f) => f.service === service.name && f.target === volume.target);
    return folder && volume.kind === "bind" ? { ...volume, source: folder.source } : volume;
  });
  const due = seeds.flatMap((seed) => {
    if (sourcesIn(seed, { volumes }).length > 0) return seed;
    // Only a seed of feature level 5 has a sender. Later edits are compared with it.
    const at = service.volumes.findIndex((v) => v.kind === "bind" && v.source === seed.path);
    const moved = volumes[at];
    return seed.sender !== undefined && moved?.kind === "bind"
      ? { ...seed, path: moved.source }
      : [];
  });
  // Without a digest, a node with such a policy would pull the tag.
  const pin = pairs.find((pair) => pair.service.name === service.name)?.container.pin;
  const mayPull = pin?.digest !== null || pull?.kind === "never";
  return {
    ...service,
    volumes,
    ...(due.length > 0 && { seeds: due }),
    ...(pull && mayPull && { pull }),
  };
}

/** Returns the names of the job's data that the project's node has. */
function dataOf(job: string, fates: readonly Fate[]): string[] {
  const mounted = fates.flatMap(({ kind, service, volume }) =>
    kind === "same" && volume ? dataMounts(job, { ...service, volumes: [volume] }) : [],
  );
  return [...new Set(mounted.map(({ name }) => name))];
}

interface Data extends Pick<TakeOver, "anonymous"> {
  readonly spec: JobSpec;
  readonly node: NodeRecord;
  readonly names: readonly string[];
}

/** Ties the services to the node. They do not start if their data is missing there. */
function recordData(tables: Tables, { spec, node, names, anonymous }: Data, change: Change): void {
  const job = spec.name;
  for (const name of names) {
    const { lastJob: _lastJob, ...record } =
      tables.volumes.rows.get(volumeKey(name, 1)) ??
      newRecord({ name, slot: 1, job }, node, change);
    tables.putVolume({ ...record, isUsed: true }, change, null);
  }
  for (const own of Map.groupBy(anonymous, (each) => `${each.service} ${each.slot}`).values()) {
    const { service, slot } = present(own[0], "a group has a member");
    const record = newRecord({ name: anonymousName(job, service), slot, job }, node, change);
    const targets = own.map(({ target }) => target).toSorted();
    const place = { service, targets, sinceMs: change.timeMs, isTied: true };
    tables.putVolume({ ...record, isUsed: true, anonymous: place }, change, null);
  }
}

/** The node copies the bulk while Compose runs. Returns the operation's id, if there is one. */
function queueSnapshot(
  tables: Tables,
  { job: name, node, anonymous }: Pick<TakeOver, "job" | "node" | "anonymous">,
  change: Change,
): string | null {
  const job = present(tables.jobs.rows.get(name), "the job was created");
  const records = endangeredRecords(tables.data, job).filter((record) => record.node === node);
  if (records.length === 0) return null;
  // Until the stop, anonymous data is in Compose's volumes. The id of a part names its capture.
  const underCompose = (part: Part): Part => {
    const from = anonymous.find(
      ({ service, slot, target }) =>
        part.kind === "anonymous" &&
        part.slot === `${name}.${service}.${slot}` &&
        part.target === target,
    );
    return from
      ? { kind: "volume", id: part.id, name: from.volume, labels: {}, driver: null }
      : part;
  };
  const volumes = volumesOf(tables.data, records, true).map((each) =>
    Object.assign({}, each, { parts: each.parts.map(underCompose) }),
  );
  const snapshot = { id: change.index, job: name, version: job.version };
  const terms = { awaiting: [], isDue: false, isRequired: false };
  const asked = { request: { kind: "snapshot", snapshot, ...terms }, isScheduled: true } as const;
  const provenance = provenanceOf(tables.data, records, node, change.timeMs);
  const operation = newOperation(tables, asked, { source: node, volumes, provenance }, change);
  queue(tables, operation, change);
  return operation.id;
}
