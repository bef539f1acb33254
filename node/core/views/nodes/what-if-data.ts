import { Clock } from "../../../../conditions/condition.ts";
import { command, type Found, newMachine } from "../../../../conditions/what-if.ts";
import type { Edit, Prevention } from "../../../../contract/what-if.ts";
import { spanInWords, volumesInWords } from "../../../../lib/data-words.ts";
import { shortDuration } from "../../../../lib/duration.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { shellLine } from "../../../../lib/shell.ts";
import { sentences } from "../../../../lib/words.ts";
import {
  chooseHolders,
  misfitOn,
  copyMachines,
  reservationsOf,
  suits,
} from "../../../../scheduler/data/targets.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Dataset, datasetsOf, partsOf } from "../../../../state/data/dataset.ts";
import { emptyStartOf, type Replica, replicaOf } from "../../../../state/data/empty-start.ts";
import { copiesOf, nodeOfKept } from "../../../../state/data/kept.ts";
import { isPhantom, isScaledAway } from "../../../../state/data/scaled-away.ts";
import {
  isAbandoned,
  isCopyable,
  mirrorChange,
  pathOf,
  protectionOf,
  type Setting,
  settingOf,
  type Use,
  usesOf,
} from "../../../../state/data/protection.ts";
import { freeingText, isTied, isUnread, tiesInWords, tiesOf } from "../../../../state/data/ties.ts";
import { keyOf, operationsOn } from "../../../../state/data/records.ts";
import { folderOn, isAvailable, isReady } from "../../../../state/data/verdict.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { nameOfVolume, nodeOfVolume } from "../../../../state/indexes.ts";
import { replacementDelayMs } from "../../../../state/nodes/lease.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import type { Task } from "../../../../state/tasks/task.ts";
import {
  anonymousName,
  dataMounts,
  engineKey,
  type VolumeRecord,
  writtenData,
} from "../../../../state/tasks/volume.ts";
import { namesOf, placeOf, volumeWords } from "../data/names.ts";
import { dateOf } from "../date.ts";
import { emptyStartAdvice } from "../data/empty-start.ts";
import { causeOf } from "../reason.ts";
import { folderUse } from "../data/home-folder.ts";
import { newestBackup } from "../data/rescue.ts";
import {
  isPin,
  missingLabels,
  serviceEdit,
  unpinEdit,
  unpinned,
  withoutLabels,
} from "./what-if-constraints.ts";
import { twinMachine } from "./what-if-room.ts";
import type { SpareRoom } from "./what-if-spare.ts";
import { setOf } from "../../../../state/data/mirror-sets.ts";
import { currentMirror, mirrorView } from "../data/mirrors.ts";
import { mirrorAdvice } from "./what-if-mirror.ts";

/** The `after` that is advised. Most machines are back from a reboot by then. */
const AFTER_MS = 300_000;
const HOUR_MS = 3_600_000;

/** A node that could take over, if the data has this many copies and the node gets these labels. */
interface Heir {
  readonly copies: number;
  readonly node: NodeRecord;
  readonly labels: readonly string[];
}

/** The data of one node: what is lost with it, and which lines of a file would save it. */
export class DataAtStake {
  readonly #state: ClusterState;
  readonly #after: ClusterState;
  readonly #node: NodeId;
  readonly #now: Millis;
  readonly #records: readonly VolumeRecord[];
  /** The tasks that can run only where their data is. */
  readonly #tied = new Map<Task, readonly [VolumeRecord, Dataset]>();
  readonly #heirs = new Map<Dataset, Heir | string>();
  readonly #mirrorAdvice = new Map<string, Prevention | null>();
  readonly #spare: SpareRoom;

  /** `after` is the state at the end of the rehearsal. */
  constructor(
    state: ClusterState,
    after: ClusterState,
    node: NodeRecord,
    now: Millis,
    spare: SpareRoom,
  ) {
    this.#spare = spare;
    this.#after = after;
    this.#state = state;
    this.#node = node.id;
    this.#now = now;
    this.#records = state.volumes
      .where(nodeOfVolume, node.id)
      .filter((each) => (each.isUsed || each.cause !== undefined) && !isAbandoned(state, each))
      .filter((each) => !isPhantom(state, each));
    const tied = this.#records.filter((record) => isTied(state, record));
    for (const found of datasetsOf(state, tied))
      for (const task of found[1].tasks) this.#tied.set(task, found);
  }

  holds(task: Task): boolean {
    return this.#tied.has(task);
  }

  /** The node whose mirror has the data of the task, and takes over. */
  mirrorOf(task: Task): NodeRecord | undefined {
    const [record] = this.#tied.get(task) ?? [];
    return record && this.#survivingMirror(record);
  }

  #survivingMirror(record: VolumeRecord): NodeRecord | undefined {
    const mirror = currentMirror(this.#state, record);
    return mirror && this.#survives(mirror.id) ? mirror : undefined;
  }

  #forMirror({ job }: VolumeRecord): Prevention | null {
    const state = this.#state;
    const editOf = (record: VolumeRecord): Edit | null => {
      const uses = usesOf(state, record);
      const use = bestOf(uses);
      return use && mayCopy(record, uses) ? mirrorEdit(use) : null;
    };
    if (!this.#mirrorAdvice.has(job))
      this.#mirrorAdvice.set(job, mirrorAdvice(state, job, this.#spare, editOf));
    return this.#mirrorAdvice.get(job) ?? null;
  }

  /** Says why a mirror that the data has, or should have, is no help now. */
  #mirrorText(record: VolumeRecord): string | null {
    const set = setOf(this.#state, record);
    if (set !== undefined) return mirrorView(this.#state, set, {}).message;
    return mirrorChange(this.#state, record) ? "It is not in its mirror yet" : null;
  }

  /** A finding for each volume. */
  losses(): readonly Found[] {
    const state = this.#state;
    return this.#records.flatMap((record): Found | readonly Found[] => {
      const { name, slot, bytes = null } = record;
      if (replicaOf(state, record) !== null && this.#hasSibling(record)) return [];
      if (this.#survivingMirror(record) !== undefined) return [];
      const uses = usesOf(state, record);
      if (!isTied(state, record) && uses.length > 0 && uses.every(isUnread)) return [];
      const services = uses.map(({ job, service }) => `${job.name}.${service.name}`);
      const about = { subject: volumesInWords([namesOf(state, record)]), services };
      const saved = this.#newestElsewhere(record);
      const data = { name, slot, bytes, savedAt: saved ? dateOf(saved.atMs, state) : null };
      if (saved !== undefined) {
        const cause = `${saved.what} is ${spanInWords(this.#now - saved.atMs)} old`;
        return { code: "writes-lost", cause, data, ...about };
      }
      // `copies: 0` says that an anonymous volume may be lost.
      if (record.anonymous && uses.every((use) => settingOf(use)?.copies === 0)) return [];
      const ofMirror = this.#mirrorText(record);
      const disposal = disposalOf(state, record, uses);
      const cause = sentences(ofMirror, this.#whyUnsaved(record), disposal);
      // Its job goes on without it. A job that was only taken down would need its data again.
      if (disposal !== null && uses.length === 0 && state.jobs.has(record.job))
        return { code: "unused-data-lost", cause, data, ...about };
      const prevention =
        ofMirror === null
          ? (this.#forReplica(record) ?? this.#forMirror(record) ?? this.#forCopy(record, uses))
          : null;
      return { code: "data-lost", cause, data, prevention, ...about };
    });
  }

  /** The data whose own node is gone already, and of which this node has the last copy. */
  lastCopies(): readonly Found[] {
    const state = this.#state;
    const kept = state.keptData.where(nodeOfKept, this.#node);
    const hasRepository = state.backupTargets.values().some(({ onNode }) => this.#isHere(onNode));
    const records = hasRepository
      ? [...state.volumes.values()]
      : state.volumes.inOrder(new Set(kept.map(keyOf)));
    return records.flatMap((record) => {
      if (isReady(state, record.node) || this.#newestElsewhere(record) !== undefined) return [];
      const hasCopy = copiesOf(state, record).some(({ node }) => node === this.#node);
      if ((!hasCopy && !this.#backupHere(this.#sound(record))) || isPhantom(state, record))
        return [];
      const { name, slot, bytes = null, nodeName } = record;
      return {
        code: "data-lost",
        subject: volumesInWords([namesOf(state, record)]),
        cause: `This machine has its last ${hasCopy ? "copy" : "backup"}, unless ${nodeName} comes back`,
        data: { name, slot, bytes, savedAt: null },
      };
    });
  }

  /** Whether another replica has such a volume on another node. */
  #hasSibling({ name, node }: VolumeRecord): boolean {
    return this.#state.volumes
      .where(nameOfVolume, name)
      .some((each) => each.node !== node && each.isUsed && isAvailable(this.#state, each));
  }

  /** Only a service with an active check is likely to replicate its data by itself. */
  #forReplica(record: VolumeRecord): Prevention | null {
    const [use, ...others] = usesOf(this.#state, record);
    if (use?.service.active === undefined || others.length > 0 || !this.#hasSibling(record))
      return null;
    const { job, service } = use;
    const isOdd = dataMounts(job.name, service).some(
      (each) => !each.readOnly && (each.isPath || each.isExternal || each.isCommon),
    );
    if (isOdd || record.anonymous || service.protection?.some(({ recover }) => recover))
      return null;
    // `recover: empty` needs a health check, which only the user can write.
    if (service.health === null || service.health.test?.[0] === "NONE") return null;
    const edits = [serviceEdit(job, service, "x-orch: {data: {recover: empty}}")];
    return { purpose: "If each replica has all data, say so", edits, arguments: null };
  }

  /** Whether the node is on the machine that dies. Nodes that share an engine are one machine. */
  #isHere(id: NodeId | undefined): boolean {
    const [dead, node] = [this.#state.nodes.get(this.#node), id && this.#state.nodes.get(id)];
    if (!dead || !node) return false;
    return node === dead || (dead.engineId !== null && engineKey(node) === engineKey(dead));
  }

  /** Whether the node is up, and stays so. */
  #survives(id: NodeId): boolean {
    return isReady(this.#state, id) && !this.#isHere(id);
  }

  /** Returns a target that has the data on this machine. */
  #backupHere({ backups = [] }: VolumeRecord): string | undefined {
    return backups.find(({ target }) => this.#isHere(this.#state.backupTargets.get(target)?.onNode))
      ?.target;
  }

  /** Leaves out the backups in damaged repositories, whose restore may fail. */
  #sound(record: VolumeRecord): VolumeRecord {
    const backups = (record.backups ?? []).filter(
      ({ target }) => this.#state.backupTargets.get(target)?.damage === undefined,
    );
    return { ...record, backups };
  }

  #whyUnsaved(record: VolumeRecord): string {
    const sound = this.#sound(record);
    const [here, any] = [this.#backupHere(sound), newestBackup(this.#state, sound)];
    const damaged = any ? undefined : newestBackup(this.#state, record);
    if (damaged !== undefined)
      return `The backups in ${damaged.target} are damaged, and no node that is up has a copy. \`orch status\` says how to repair them`;
    if (any === undefined) return "It has no backup, and no copy on a node that is up";
    const place = here === undefined ? "a node that is away" : "this machine too";
    return `Its backup in ${here ?? any.target} is on ${place}, and no node that is up has a copy. \`orch backup add\` adds a repository elsewhere`;
  }

  #newestElsewhere(record: VolumeRecord): { what: string; atMs: Millis } | undefined {
    const state = this.#state;
    const copy = copiesOf(state, record).find(({ node }) => this.#survives(node));
    const backups = (this.#sound(record).backups ?? []).filter(({ target }) => {
      const onNode = state.backupTargets.get(target)?.onNode;
      return onNode === undefined || this.#survives(onNode);
    });
    const backup = newestBackup(state, { ...record, backups });
    if (backup !== undefined && backup.atMs > (copy?.atMs ?? -1))
      return { what: `The backup in ${backup.target}`, atMs: backup.atMs };
    return copy && { what: `The copy on ${placeOf(state, copy.node).nodeName}`, atMs: copy.atMs };
  }

  #forCopy(record: VolumeRecord, uses: readonly Use[]): Prevention | null {
    const state = this.#state;
    if (!mayCopy(record, uses)) return null;
    const use = bestOf(uses);
    const isAsked = use === undefined || protectionOf(state, [record]).copies > 0;
    const edits = isAsked ? [] : [dataEdit(use, { copies: 1 })];
    if (copyMachines(state, record).length === 0)
      return use ? { ...newMachine("Keep a copy on a further machine"), edits } : null;
    if (isAsked) return command("Copy it now", "volume", "copy", ...volumeWords(state, record));
    return { purpose: "Keep a copy", edits, arguments: null };
  }

  /** Why no recovery brings the task back. Undefined if it does not depend on this data. */
  obstacleFor(task: Task): Pick<Found, "cause" | "prevention"> | undefined {
    const [state, found] = [this.#state, this.#tied.get(task)];
    if (found === undefined) return undefined;
    const [record, dataset] = found;
    const replica = replicaOf(state, record);
    if (replica !== null) return this.#obstacleOfReplica(record, replica);
    const tried = operationsOn(this.#after, [record]).findLast(
      ({ id, request }) => request.kind === "recover" && !state.dataOperations.has(id),
    );
    // The new owner may have room for only some of the replicas that share the data.
    if (tried?.phase === "done") return undefined;
    // If the mirror takes over, something else keeps the task from running there.
    if (this.#survivingMirror(record) !== undefined) return undefined;
    const ofMirror = this.#mirrorText(record);
    const mirror = this.#forReplica(record) ? null : this.#forMirror(record);
    const heir = ofMirror ?? mirror ?? this.#heirs.get(dataset) ?? this.#heirOf(record, dataset);
    if (typeof heir === "string" || "copies" in heir) this.#heirs.set(dataset, heir);
    const job = dataset.records.every(({ anonymous }) => anonymous) && state.jobs.get(task.job);
    const ties = job ? tiesOf(state, job, task.spec) : [];
    const cause = sentences(
      `The data ${volumesInWords([namesOf(state, record)])} is on this machine`,
      ties[0] ? `It is tied by ${tiesInWords(ties)}; ${freeingText(ties)}` : null,
      tried?.failure ? `The automatic recovery fails: ${tried.failure.message}` : null,
      !tried?.failure && typeof heir === "string" ? heir : null,
    );
    if (typeof heir === "string") return { cause, prevention: null };
    if ("purpose" in heir) return { cause, prevention: heir };
    // A file cannot have both kinds of `recover`, so all findings must advise the same one.
    return { cause, prevention: this.#forReplica(record) ?? this.#forRecovery(found, heir) };
  }

  #obstacleOfReplica(record: VolumeRecord, replica: Replica): Pick<Found, "cause" | "prevention"> {
    const start = emptyStartOf(this.#after, replica);
    if (start !== null && "refusal" in start)
      return { cause: emptyStartAdvice(this.#after, record, new Clock(this.#now))?.text ?? "" };
    const cause = "No node is free for a replica that starts empty";
    const isPinned = replica.service.constraints.some(isPin);
    return { cause, prevention: isPinned ? null : twinMachine(this.#state) };
  }

  #forRecovery(
    [record, dataset]: readonly [VolumeRecord, Dataset],
    { copies, node, labels }: Heir,
  ): Prevention | null {
    const keys = recoveryEdits(this.#state, dataset, copies);
    if (keys === null) return null;
    const pinned = dataset.services.filter(({ service }) => service.constraints.some(isPin));
    const edits = [...keys, ...pinned.map(({ job, service }) => unpinEdit(job, service))];
    const purpose = "Let orch recover from a copy, without the later writes";
    if (labels.length > 0)
      return { purpose, edits, arguments: ["node", "label", node.name, ...labels] };
    if (edits.length > 0) return { purpose, edits, arguments: null };
    return command("Make a new copy", "volume", "copy", ...volumeWords(this.#state, record));
  }

  /** Finds a node that would get a copy and could run the services, or says why there is none. */
  #heirOf(record: VolumeRecord, dataset: Dataset): Heir | string {
    const state = this.#state;
    const asked = Math.max(1, protectionOf(state, dataset.records).copies);
    const constraints = dataset.services.flatMap(({ service }) => service.constraints);
    const changed = (change: (service: ServiceSpec) => ServiceSpec): Dataset => ({
      ...dataset,
      services: dataset.services.map(({ job, service }) => ({ job, service: change(service) })),
    });
    const [free, labelled] = [changed(unpinned), changed((it) => withoutLabels(unpinned(it)))];
    // A replica that waits for a node with the label would take that node for its own data.
    const isAwaited = dataset.services.some(({ job }) =>
      state.tasksOfJob(job.name).some((task) => task.state === "pending"),
    );
    const volumes = partsOf(state, dataset.records).map((it) =>
      Object.assign({ isCovered: true }, it),
    );
    let why = "No other machine can take it";
    // A recovery tries only two copies.
    for (const copies of asked === 1 ? [1, 2] : [asked])
      for (const node of chooseHolders(state, record, free, copies, this.#now)) {
        const [draft, missing] = [this.#spare.draftOf(node.id), missingLabels(node, constraints)];
        const labels = isAwaited && missing?.length !== 0 ? null : missing;
        const misfit = draft && misfitOn(draft, labels === null ? free : labelled);
        const clash = folderOn(state, { volumes }, node.id);
        if (misfit === null && clash === null && labels !== null && suits(state, labelled, node)) {
          this.#spare.takeForRecovery(node.id, reservationsOf(dataset));
          return { copies, node, labels };
        }
        const obstacle = misfit ? causeOf(misfit.exclusion) : "has the data of another replica";
        why = clash?.message ?? `A copy would not help, because ${node.name} ${obstacle}`;
      }
    return why;
  }
}

/** Says how to get rid of data that nothing uses. Null if something does. */
function disposalOf(
  state: ClusterState,
  record: VolumeRecord,
  uses: readonly Use[],
): string | null {
  if (isScaledAway(state, record))
    return `Its replica was scaled away, so you may want \`orch volume forget ${volumeWords(state, record).join(" ")}\``;
  const folder = pathOf(record) === null ? null : folderUse(state, record.name);
  if (uses.length > 0 || record.anonymous || folder?.usedBy.length) return null;
  const words = ["orch", "volume", "rm", record.name, ...(folder?.nested ?? [])];
  return `No service uses it, so you may want \`${shellLine(words)}\``;
}

function mayCopy({ name }: VolumeRecord, uses: readonly Use[]): boolean {
  const hasNameOfNode = name.replaceAll(/\{\{ *\.Task\.Slot *\}\}/g, "").includes("{{");
  return !hasNameOfNode && uses.every(({ mount }) => mount === undefined || isCopyable(mount));
}

/** A path that is only read takes no keys of its own. */
function bestOf(uses: readonly Use[]): Use | undefined {
  return uses.find(({ mount }) => !(mount && "readOnly" in mount && mount.readOnly)) ?? uses[0];
}

/** Returns what an automatic recovery still needs. Null if orch cannot copy the data. */
function recoveryEdits(
  state: ClusterState,
  { records, services }: Dataset,
  copies: number,
): readonly Edit[] | null {
  const writers = services.filter(
    ({ job, service: { name, volumes } }) =>
      writtenData({ job: job.name, volumes }).length > 0 ||
      records.some((record) => record.name === anonymousName(job.name, name)),
  );
  const all = protectionOf(state, records);
  const afterMs = all.recover?.afterMs ?? AFTER_MS;
  const leasesMs = writers.map(({ service }) => replacementDelayMs(service.stopGraceMs));
  const oldestMs = Math.max(afterMs, ...leasesMs) + all.everyMs;
  const maxAgeMs = Math.ceil((2 * oldestMs) / HOUR_MS) * HOUR_MS;
  const recover = `{after: ${shortDuration(afterMs)}, max_age: ${shortDuration(maxAgeMs)}}`;
  const edits: Edit[] = [];
  for (const record of records) {
    const uses = usesOf(state, record);
    if (uses.length === 0 || !mayCopy(record, uses)) return null;
    const own = protectionOf(state, [record]);
    const isEnough = own.copies > 0 && all.copies >= copies;
    // The shortest `max_age` counts, so each one that is too short must go.
    const short = uses.filter((use) => (settingOf(use)?.recover?.maxAgeMs ?? Infinity) <= oldestMs);
    const best = own.recover && isEnough ? undefined : bestOf(uses);
    const keys = { copies: Math.max(copies, own.copies), recover };
    for (const use of new Set([...short, ...(best ? [best] : [])])) edits.push(dataEdit(use, keys));
  }
  for (const { job, service } of writers)
    if (service.partition !== "at-most-one") {
      // A file with both is refused.
      const canary = service.canary === undefined ? "" : ", canary: !reset null";
      edits.push(serviceEdit(job, service, `x-orch: {partition: at-most-one${canary}}`));
    }
  return edits;
}

function dataEdit(
  use: Use,
  { copies, recover }: { readonly copies: number; readonly recover?: string },
): Edit {
  const text = `copies: ${copies}${recover === undefined ? "" : `, recover: ${recover}`}`;
  const own = ownSetting(use);
  const mayOverride = (own?.copies ?? Infinity) < copies || (recover && own?.recover) !== undefined;
  return placedEdit(use, text, mayOverride);
}

function mirrorEdit(use: Use): Edit {
  return placedEdit(use, "mirror: true", ownSetting(use)?.mirror === false);
}

function ownSetting({ service, target }: Use): Setting | undefined {
  return service.protection?.find((each) => each.target === target);
}

/** Chooses the usual place for the keys, unless a key of the mount could override them there. */
function placedEdit(
  { job, service, mount, target }: Use,
  text: string,
  mayOverride: boolean,
): Edit {
  const usual = { job: job.name, name: service.name, target: null, line: `x-orch: {${text}}` };
  if (mayOverride || (mount?.kind === "bind" && mount.relative === undefined))
    return { ...usual, kind: "mount", target };
  if (mount?.kind === "named") return { ...usual, kind: "volume", name: mount.name };
  return { ...usual, kind: "service", line: `x-orch: {data: {${text}}}` };
}
