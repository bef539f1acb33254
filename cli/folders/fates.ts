import { posix, relative, sep } from "node:path";
import type { RelativeMount } from "../../compose/document/relative-mounts.ts";
import type { FolderEntry } from "../../runtime/folder-archive.ts";
import { areNested } from "../../state/data/kept.ts";
import { pathOf } from "../../state/data/protection.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { dataHome, isInHome, pathName } from "../../state/tasks/volume.ts";
import type { Listing } from "./listing.ts";

/* Decides what becomes of each relative path that is too large for the log. See decision 0086. */

export interface Situation {
  readonly job: string;
  /** The folder of the Compose file on this machine. */
  readonly folder: string;
  /** Whether this machine is that of the node that answers. */
  readonly isNode: boolean;
  readonly isTakeOver: boolean;
  /** Stands for this checkout. Null if the cluster's feature level cannot take edits. */
  readonly sender: string | null;
  /** The services that the job has now. */
  readonly services: readonly (Pick<ServiceSpec, "name" | "volumes" | "folders" | "seeds"> & {
    readonly files: readonly { readonly target: string }[];
  })[];
  /** The names of all data whose node the cluster knows. */
  readonly recorded: readonly string[];
  /** Those of them on other machines, if this one is a node. */
  readonly elsewhere: readonly string[];
  /** Those of them in a mirror set, which no folder of a project has. */
  readonly mirrored: readonly string[];
  /** The paths whose seed the cluster has lost, and may need. */
  readonly lost: readonly string[];
  readonly list: (path: string) => Listing;
  readonly isFile: (path: string) => boolean;
  /** The key of `EMPTY_FOLDER`. */
  readonly emptyKey: string;
}

export type Fate =
  | { readonly kind: "copy"; readonly entries: readonly FolderEntry[] }
  /** It does not exist, so an empty folder travels in its place. */
  | { readonly kind: "empty" }
  /** It stays this machine's path. `reason` is set if it would otherwise have travelled. */
  | { readonly kind: "here"; readonly reason: string | null }
  /**
   * It is a path on a node, which gets this machine's files as a seed. It gets none if it
   * `hasLeft` this machine's folder for a mirror set, because that has the outdated data.
   */
  | {
      readonly kind: "away";
      readonly source: string;
      readonly isNew: boolean;
      readonly hasLeft?: true;
    }
  | { readonly kind: "refused"; readonly message: string; readonly hint: string };

export type Away = readonly [RelativeMount, Extract<Fate, { kind: "away" }>];

type Bind = Extract<VolumeSpec, { kind: "bind" }>;

const ABSOLUTE = "put it on a node, and mount it by its absolute path there";

export function fatesOf(
  mounts: readonly RelativeMount[],
  situation: Situation,
): ReadonlyMap<RelativeMount, Fate> {
  return new Map(
    mounts.map((mount) => [mount, fateOf(mount, earlierOf(mount, mounts, situation), situation)]),
  );
}

/** Returns the read-only mounts that a copy must not replace. */
export function liveMounts(
  mounts: readonly RelativeMount[],
  situation: Situation,
): readonly RelativeMount[] {
  return mounts.filter((mount) => isLive(mount, earlierOf(mount, mounts, situation), situation));
}

/** The machine or another job may write to a path that Compose or the job reads on a node. */
function isLive(mount: RelativeMount, before: readonly Bind[], situation: Situation): boolean {
  const isRead = situation.isTakeOver || before.some(({ readOnly }) => readOnly);
  if (!isRead || mount.mustTravel) return false;
  return !isMirrored(before, situation) || isOfOtherJob(before[0]?.source ?? "", situation);
}

/** In a mirror set, only such a job can write to a path that this job only reads. */
function isOfOtherJob(path: string, { job, recorded }: Situation): boolean {
  return recorded
    .flatMap((name) => (name.startsWith(`${job}:`) ? [] : (pathOf({ name }) ?? [])))
    .some((other) => other === path || areNested(other, path));
}

function isMirrored([known]: readonly Bind[], { job, mirrored }: Situation): boolean {
  return known !== undefined && mirrored.includes(pathName(job, known.source));
}

/** Returns the mounts of the same path in the job's present version. */
function earlierOf(
  mount: RelativeMount,
  mounts: readonly RelativeMount[],
  { services }: Situation,
): readonly Bind[] {
  const names = new Set(mounts.map(({ service }) => service));
  return mounts
    .filter(({ path }) => path === mount.path)
    .flatMap(({ service, relative: path }) => {
      const same = services.filter(({ name }) => name === service);
      // The service may have been renamed. Others may be of an included file, with another folder.
      return (same.length > 0 ? same : services.filter(({ name }) => !names.has(name)))
        .flatMap(({ volumes }) => volumes.filter((volume) => volume.kind === "bind"))
        .filter((volume) => volume.relative === path && !volume.shared);
    });
}

function fateOf(mount: RelativeMount, before: readonly Bind[], situation: Situation): Fate {
  const { job, isNode, recorded } = situation;
  const mayTravel = mount.stays === null && !isLive(mount, before, situation);
  const listing = mayTravel ? situation.list(mount.path) : null;
  if (listing?.kind === "entries") return { kind: "copy", entries: listing.entries };
  const known = before[0]?.source;
  const homed = known === undefined ? recorded : [pathName(job, known)];
  const isElsewhere = known !== undefined && situation.elsewhere.includes(pathName(job, known));
  const isHomed = homed.some((name) => isInHome(job, name));
  const hasLeft = isMirrored(before, situation) && !isHomed && (isNode || known === mount.path);
  const isHere = isNode && !isElsewhere && !isHomed && !hasLeft;
  if (listing !== null && (mount.mustTravel || (!isHere && known === undefined))) {
    if (!mount.mustExist && listing.isMissing === true) return missingFate(mount, situation);
    const message = `${mount.written} cannot travel to the nodes, because ${listing.reason}`;
    return { kind: "refused", message, hint: `Correct that, or ${ABSOLUTE}.` };
  }
  if (isHere) return { kind: "here", reason: listing?.reason ?? null };
  const source = known ?? homeOf(mount, situation);
  const isNew = known === undefined && !recorded.includes(pathName(job, source));
  // A read-only path that is only missing here travels once it exists.
  const isUnsent = hasLeft && mount.copy === null && listing?.isMissing !== true;
  return { kind: "away", source, isNew, ...(isUnsent && { hasLeft: true }) };
}

/** A checkout that lacks a generated folder must not empty it for a service that runs. */
function missingFate({ service, target, written }: RelativeMount, situation: Situation): Fate {
  const { files = [], folders = [] } =
    situation.services.find(({ name }) => name === service) ?? {};
  const copies = [...files, ...folders.filter(({ content }) => content !== situation.emptyKey)];
  if (copies.every((copy) => copy.target !== target)) return { kind: "empty" };
  const message = `${written} does not exist, and would replace the files that ${service} has at ${target}`;
  return { kind: "refused", message, hint: "Create it. It may be an empty folder." };
}

/** The same for every checkout of the project, and for every user. */
function homeOf({ written, path }: RelativeMount, { job, folder }: Situation): string {
  const parts = written.startsWith("~")
    ? posix.join("_home", written.slice(1)).split("/")
    : relative(folder, path).split(sep);
  return posix.join(dataHome(job), ...parts.map((part) => (part === ".." ? "_parent" : part)), ".");
}
