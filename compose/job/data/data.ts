import { isCopyable, type Setting, settingTarget } from "../../../state/data/protection.ts";
import { isBatch, isGlobal } from "../../../state/services/slots.ts";
import type { ServiceSpec, VolumeSpec } from "../../../state/spec.ts";
import { anonymousTargets, dataMounts, writtenData } from "../../../state/tasks/volume.ts";
import { ProblemList, type Reading } from "../../document/problem.ts";
import { emptyTree, textAt } from "../../document/tree.ts";
import { type DataKeys, NO_KEYS, overridden, readDataKeys } from "./data-keys.ts";
import { type DataUse, labelOf } from "./data-use.ts";
import { below } from "../demand.ts";
import { type Field, readSection, refuse, warn } from "../reading.ts";
import { checkEmptyStart, checkRecovery } from "./recovery.ts";
import { withReplicaChoices } from "./replica-data.ts";
import { DATA } from "../sections.ts";
import { checkMirror, refuseMirror } from "./mirror.ts";

export interface DataScope {
  readonly job: string;
  readonly root: Field;
  readonly featureLevel: number;
}

/**
 * Adds what the file says about the data of its services. A key of a mount overrides that of its
 * volume, its service and its job, in this order. `fields` are the services in the file.
 */
export function withData(
  outer: Reading,
  { job, root, featureLevel }: DataScope,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
): readonly ServiceSpec[] {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const ofJob = refusingEmpty(reading, readWide(reading, root, NO_KEYS));
  const top = below(root, "volumes")?.tree;
  const ofVolumes = new Map(
    [...(top?.kind === "map" ? top.entries.keys() : [])].map((name) => [
      name,
      refusingEmpty(reading, readDataKeys(reading, below(root, "volumes", name, "x-orch"))),
    ]),
  );
  const read = services.map((service, i) => {
    const field = fields[i] ?? root;
    const wide = readWide(reading, field, ofJob);
    const uses = service.volumes.map((mount): DataUse => {
      const item = itemOf(field, mount);
      const ofVolume = (mount.kind === "named" && ofVolumes.get(mount.name)) || NO_KEYS;
      // The reader of a tmpfs has refused its whole `x-orch`.
      const own = overridden(
        ofVolume,
        refusingEmpty(
          reading,
          readDataKeys(reading, mount.kind === "tmpfs" ? null : below(item, "x-orch")),
        ),
      );
      // A global service's path is a gap in backups until its file leaves it out.
      const isExcluded = isGlobal(service) && isWrittenPath(mount) && onlyExcludes(own);
      const obstacle = isExcluded ? null : obstacleOf(job, service, mount);
      const isCovered = obstacle === null && (!isHostPath(mount) || own.fields.size > 0);
      const [data] = dataMounts(job, { ...service, volumes: [mount] });
      return {
        service,
        mount,
        item,
        data,
        obstacle,
        own,
        wide,
        all: isExcluded ? own : isCovered ? overridden(wide, own) : NO_KEYS,
      };
    });
    checkEmptyStart(reading, service, wide, uses);
    return { service, wide, uses };
  });
  const all = read.flatMap(({ uses }) => uses);
  if (featureLevel < 5)
    refuseMirror(reading, [...read.map(({ wide }) => wide), ...all.map(({ own }) => own)]);
  checkMounts(reading, all);
  noteLeftOut(reading, all);
  if (reading.problems.size === 0) checkRecovery(reading, { name: job, services }, all);
  const result = withReplicaChoices(
    reading,
    read.map(({ service, wide, uses }) => withProtection(service, wide, uses)),
    all,
  );
  if (reading.problems.size === 0) checkMirror(reading, { name: job, services: result }, all);
  addOnce(reading.problems, outer.problems);
  addOnce(reading.warnings, outer.warnings);
  return result;
}

/** One key may be wrong for many mounts and services. */
function addOnce(from: ProblemList, to: ProblemList): void {
  const unique = new Map(from.list().map((each) => [JSON.stringify({ ...each, path: "" }), each]));
  for (const { path, message, hint, ...at } of unique.values()) to.add(path, at, message, hint);
}

function withProtection(
  service: ServiceSpec,
  wide: DataKeys,
  uses: readonly DataUse[],
): ServiceSpec {
  const excludes = wide.setting.backup === false || wide.setting.snapshot === false;
  const mayHaveData = isGlobal(service)
    ? uses.some(({ data, mount }) => data !== undefined || (excludes && isWrittenPath(mount)))
    : service.image !== null;
  const protection: Setting[] =
    mayHaveData && wide.fields.size > 0 ? [{ target: null, ...wide.setting }] : [];
  for (const { mount, own, obstacle } of uses)
    if (obstacle === null && own.fields.size > 0)
      protection.push({ target: settingTarget(mount), ...own.setting });
  return {
    ...service,
    ...(protection.length > 0 && { protection }),
    ...(wide.empty && { startsEmptyAfterMs: wide.empty.afterMs }),
  };
}

/** Only the author of a service knows whether its replicas have the same data. */
function refusingEmpty(reading: Reading, { empty, ...keys }: DataKeys): DataKeys {
  if (empty !== undefined)
    refuse(
      reading,
      empty.field,
      "only a service can have recover: empty",
      "Give the service `x-orch: {data: {recover: empty}}`.",
    );
  return keys;
}

/** The replicas of a service with `recover: empty` are each other's copies. */
function withoutCopies({ setting: { backup } }: DataKeys, field: Field): DataKeys {
  const fields = new Map([["copies", field]]);
  return { setting: { copies: 0, ...(backup !== undefined && { backup }) }, fields };
}

/** Reads `x-orch.data` of a file or a service. */
function readWide(reading: Reading, owner: Field, outer: DataKeys): DataKeys {
  const section = below(owner, "x-orch", "data");
  if (section === null) return outer;
  readSection(reading, section, DATA);
  const own = readDataKeys(reading, section);
  const keys = overridden(own.empty ? withoutCopies(outer, own.empty.field) : outer, own);
  requireCopies(reading, keys);
  return keys;
}

/** `copies: 0` is enough, so that a variable can turn the copies off. */
function requireCopies(reading: Reading, { fields }: DataKeys): void {
  for (const key of fields.has("copies") ? [] : ["every", "recover"]) {
    const field = fields.get(key);
    const note = key === "every" ? " Backups follow the schedule of their target." : "";
    if (field)
      refuse(reading, field, `${key} needs copies`, `Add \`copies: 1\` or more beside it.${note}`);
  }
}

/** Finds a mount among the `volumes` of its service. */
function itemOf(service: Field, { target }: VolumeSpec): Field {
  const list = below(service, "volumes")?.tree;
  const items = list?.kind === "list" ? list.items : [];
  const index = items.findIndex(
    (tree) =>
      (tree.kind === "scalar"
        ? String(tree.value).split(":", 2).at(-1)
        : textAt(tree, "target")) === target,
  );
  const tree = items[index];
  return tree === undefined
    ? { ...service, tree: emptyTree(service.at) }
    : { path: `${service.path}.volumes[${index}]`, at: tree.at, tree };
}

function isHostPath(mount: VolumeSpec): boolean {
  return mount.kind === "bind" && mount.relative === undefined;
}

function isWrittenPath(mount: VolumeSpec): boolean {
  return isHostPath(mount) && writtenData({ job: "", volumes: [mount] }).length > 0;
}

function onlyExcludes({ fields, setting }: DataKeys): boolean {
  return fields.size > 0 && Object.values(setting).every((value) => value === false);
}

function obstacleOf(job: string, service: ServiceSpec, mount: VolumeSpec): string | null {
  if (mount.kind === "tmpfs" || mount.kind === "image") return `it has the type ${mount.kind}`;
  const global = `${service.name} is a global service, which has other data on each node`;
  if (mount.kind === "anonymous") {
    if (isGlobal(service)) return global;
    if (isBatch(service)) return "it is an anonymous volume of a batch service";
    return mount.readOnly ? "it is read-only" : null;
  }
  if (mount.shared) return "it is on storage that all nodes share";
  if (!isCopyable(mount)) return "with its driver or driver_opts it is no plain folder";
  if (dataMounts(job, { ...service, volumes: [mount] }).length > 0) return null;
  if (isGlobal(service)) return global;
  return mount.readOnly ? "it is read-only" : "it is a part of every machine";
}

/** Refuses keys without an effect. Those of a volume need only one mount for which they work. */
function checkMounts(reading: Reading, uses: readonly DataUse[]): void {
  const working = new Set(uses.flatMap(({ all }) => Array.from(all.fields.values())));
  for (const { mount, obstacle, own, all } of uses) {
    const isReadPath = mount.kind === "bind" && mount.readOnly;
    const idle = own.fields.values().find((field) => isReadPath || !working.has(field));
    if (idle === undefined) requireCopies(reading, all);
    else if (isReadPath)
      refuse(
        reading,
        idle,
        "a read-only path gets no copies or backups of its own",
        "Remove the key, or move it to a mount that writes there.",
      );
    else
      refuse(
        reading,
        idle,
        `orch cannot ${idle === own.fields.get("mirror") ? "mirror" : "copy"} ${labelOf(mount)}, because ${obstacle}`,
        "Remove the key, and protect this data in another way.",
      );
  }
}

/** Warns about written data that `x-orch.data` seems to cover, but does not. */
function noteLeftOut(reading: Reading, uses: readonly DataUse[]): void {
  const covered = new Set(
    uses.flatMap(({ data, all }) => (data && all.fields.size > 0 ? data.name : [])),
  );
  for (const { mount, item, data, obstacle, wide, all } of uses) {
    const { copies = 0, backup = false, mirror = false } = wide.setting;
    // Backups cover an absolute path by themselves.
    if (
      (copies === 0 && !mirror && (backup === false || obstacle === null)) ||
      all.fields.size > 0 ||
      (data && covered.has(data.name))
    )
      continue;
    if (writtenData({ job: "", volumes: [mount] }).length + anonymousTargets([mount]).length === 0)
      continue;
    if (mirror && obstacle === null) {
      const message = `x-orch.data does not mirror ${labelOf(mount)}, because it is an absolute path of the machine`;
      const hint =
        "If it holds data, give the mount `x-orch: {mirror: true}`, and otherwise `x-orch: {shared: true}`.";
      warn(reading, item, message, hint);
      continue;
    }
    const hint =
      obstacle === null
        ? `If it needs copies, give the mount \`x-orch: {copies: ${copies}}\`. If it holds no data, give it \`x-orch: {copies: 0, backup: false}\`.`
        : "Protect it in another way, if it holds data.";
    warn(
      reading,
      item,
      obstacle === null
        ? `x-orch.data gives no copies to ${labelOf(mount)}, because it is an absolute path of the machine`
        : `x-orch.data leaves out ${labelOf(mount)}, because ${obstacle}`,
      hint,
    );
  }
}
