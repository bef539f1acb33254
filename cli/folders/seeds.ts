import { posix } from "node:path";
import { invalidFault } from "../../compose/document/problem.ts";
import { problemAtMount, type RelativeMount } from "../../compose/document/relative-mounts.ts";
import type { VolumeView } from "../../contract/data/volumes.ts";
import { OrchError } from "../../lib/errors.ts";
import type { FolderEntry } from "../../runtime/folder-archive.ts";
import { isSeeded, type Seed } from "../../state/tasks/seeds.ts";
import { isInHome, pathName } from "../../state/tasks/volume.ts";
import { findHeld } from "../artifacts/send.ts";
import type { Client } from "../client/client.ts";
import type { Away, Situation } from "./fates.ts";
import { asInAnyCheckout, type FirstContent, firstContent } from "./first-content.ts";
import { keyOf } from "./send.ts";

/* Decides what each path in a job's home begins with. See decision 0100. */

/** A path in the home that lies in no other mounted path. */
export interface Start extends Pick<FirstContent, "leftOut" | "hasGit"> {
  readonly mount: RelativeMount;
  readonly path: string;
  /** `same` and `changed` compare this machine's files with those that the path began with. */
  readonly state: "new" | "same" | "changed" | "unknown";
  /** What a new path begins with. None for an empty folder. */
  readonly entries: readonly FolderEntry[];
  /** Whether a mount in it asks for more than the tracked files. */
  readonly copiesAll: boolean;
  readonly fingerprint: string;
  /** The seed that the job has, if the path is not new. Keeping it keeps the job unchanged. */
  readonly earlier: Seed | null;
}

/**
 * Returns the paths that a deployed mount lies in. Throws OrchError `invalid` if a new path cannot
 * get its files. `file` is for messages.
 */
export async function startsOf(
  away: readonly Away[],
  situation: Situation,
  file: string,
  isDeployed: (mount: RelativeMount) => boolean,
): Promise<readonly Start[]> {
  const { job } = situation;
  const homed = away.filter(([, { source }]) => isInHome(job, pathName(job, source)));
  const outermost = homed.filter(([, { source }]) =>
    homed.every(
      ([, other]) => other.source === source || !isSeeded(source, { path: other.source }),
    ),
  );
  const starts: Start[] = [];
  for (const [path, [mount]] of new Map(outermost.map((each) => [each[1].source, each]))) {
    const inner = homed.filter(([, { source }]) => isSeeded(source, { path }));
    if (inner.some(([each]) => isDeployed(each)))
      starts.push(await startOf(mount, path, inner, situation, { file, isDeployed }));
  }
  return starts;
}

async function startOf(
  mount: RelativeMount,
  path: string,
  inner: readonly Away[],
  { job, recorded, lost, services, isFile }: Situation,
  { file, isDeployed }: { file: string; isDeployed: (mount: RelativeMount) => boolean },
): Promise<Start> {
  const refuse = (at: RelativeMount, message: string, hint: string): never => {
    throw new OrchError(invalidFault(file, [problemAtMount(at, `${at.written} ${message}`, hint)]));
  };
  const within = ([, { source }]: Away): string => posix.relative(path, source);
  const files = inner.filter(([each]) => isFile(each.path));
  const asked = inner.filter(([each]) => each.copiesAll);
  const usual = firstContent(mount.path, files.map(within));
  const found =
    asked.length === 0 ? usual : firstContent(mount.path, [...files, ...asked].map(within));
  // What was sent on request is a developer's data, whose changes are of no interest.
  const fingerprint = await keyOf(mount.path, asInAnyCheckout(entriesOf(usual)));
  const { listing, leftOut, hasGit } = found;
  const common = {
    mount,
    path,
    leftOut,
    hasGit,
    fingerprint,
    copiesAll: asked.length > 0,
    entries: entriesOf(found),
  };
  // A folder exists as soon as one in it does.
  const exists =
    !lost.includes(path) && recorded.some((name) => isSeeded(name, { path: pathName(job, path) }));
  if (!exists && listing.kind === "obstacle" && listing.isMissing !== true) {
    const hint = "Correct that, or put it on a node, and mount it by its absolute path there.";
    refuse(mount, `cannot be copied to its node, because ${listing.reason}`, hint);
  }
  if (!exists) return { ...common, state: "new", earlier: null };
  const earlier = services.flatMap(({ seeds = [] }) => seeds).find((each) => each.path === path);
  const isSame = earlier?.fingerprint === fingerprint;
  const [lacking] = files.find(([each, { isNew }]) => isNew && !isSame && isDeployed(each)) ?? [];
  if (lacking !== undefined) {
    const hint = `Put it into ${path} on its node, and mount it by its absolute path there.`;
    refuse(
      lacking,
      `lies in ${mount.written}, which exists on its node and is not filled again`,
      hint,
    );
  }
  if (earlier === undefined) return { ...common, state: "unknown", earlier: null };
  return { ...common, state: isSame ? "same" : "changed", earlier };
}

/** Returns `lost` of a situation. `records` are all of the cluster. */
export async function lostPaths(
  client: Client,
  { job, services }: Pick<Situation, "job" | "services">,
  records: readonly VolumeView[],
): Promise<readonly string[]> {
  const isUnused = ({ path }: Seed): boolean =>
    records.every(({ name, isUsed }) => !isUsed || !isSeeded(name, { path: pathName(job, path) }));
  const due = services.flatMap(({ seeds = [] }) => seeds).filter(isUnused);
  const lost: string[] = [];
  for (const [key, seeds] of Map.groupBy(due, ({ content }) => content))
    if ((await findHeld(client, [key], [])).manifests.length === 0)
      lost.push(...seeds.map(({ path }) => path));
  return lost;
}

/** An empty folder needs no seed, because the node creates it anyway. */
function entriesOf({ listing }: FirstContent): readonly FolderEntry[] {
  const entries = listing.kind === "entries" ? listing.entries : [];
  return entries.some(({ type }) => type !== "directory") ? entries : [];
}
