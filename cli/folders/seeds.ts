import { createHash } from "node:crypto";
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

/* Decides which of this machine's files each path on a node gets. See decisions 0100 and 0149. */

/** A path on a node that lies in no other mounted path. */
export interface Start extends Pick<FirstContent, "leftOut" | "spared"> {
  readonly mount: RelativeMount;
  readonly path: string;
  /**
   * Only `new` and `edited` send files. `held`: the cluster cannot take edits yet. `missing`: this
   * machine lacks the path for which the job has a seed.
   */
  readonly state: "new" | "edited" | "same" | "held" | "missing";
  /** None if there is nothing to send. */
  readonly entries: readonly FolderEntry[];
  readonly fingerprint: string;
  readonly sender: string | null;
  /** The seed that the job has, if the path is not new. Keeping it keeps the job unchanged. */
  readonly earlier: Seed | null;
}

/**
 * Returns the paths that a deployed mount lies in. Throws OrchError `invalid` if a path cannot
 * get its files. `file` is for messages.
 */
export async function startsOf(
  away: readonly Away[],
  situation: Situation,
  file: string,
  isDeployed: (mount: RelativeMount) => boolean,
): Promise<readonly Start[]> {
  const { job, sender } = situation;
  const sent = away.filter(
    ([, { source }]) => sender !== null || isInHome(job, pathName(job, source)),
  );
  const outermost = sent.filter(([, { source }]) =>
    sent.every(([, other]) => other.source === source || !isSeeded(source, { path: other.source })),
  );
  const starts: Start[] = [];
  for (const [path, [mount]] of new Map(outermost.map((each) => [each[1].source, each]))) {
    const inner = sent.filter(([, { source }]) => isSeeded(source, { path }));
    if (inner.some(([each]) => isDeployed(each)))
      starts.push(await startOf(mount, path, inner, situation, file));
  }
  return starts;
}

async function startOf(
  mount: RelativeMount,
  path: string,
  inner: readonly Away[],
  { job, recorded, lost, services, isFile, sender: checkout }: Situation,
  file: string,
): Promise<Start> {
  const named = (fits: (...each: Away) => boolean): readonly string[] =>
    inner.flatMap(([each, fate]) => (fits(each, fate) ? posix.relative(path, fate.source) : []));
  const choice = {
    all: named(({ copy }) => copy === "all"),
    none: named(({ copy }, { hasLeft }) => copy === "none" || hasLeft === true),
    onlyTracked: inner.some(([each, { source }]) => source === path && each.copy === "tracked"),
  };
  const files = named((each) => isFile(each.path));
  const { listing, leftOut, spared, isTracked } = firstContent(mount.path, {
    ...choice,
    all: [...choice.all, ...files],
  });
  // A folder exists as soon as one in it does.
  const exists = recorded.some((name) => isSeeded(name, { path: pathName(job, path) }));
  const isHeld = exists && checkout === null && !lost.includes(path);
  if (!isHeld && listing?.kind === "obstacle" && listing.isMissing !== true) {
    const message = `${mount.written} cannot be copied to its node, because ${listing.reason}`;
    const hint = "Correct that. To send none of your files, give its mount `x-orch: {copy: none}`.";
    throw new OrchError(invalidFault(file, [problemAtMount(mount, message, hint)]));
  }
  const seeds = services.flatMap((each) => each.seeds ?? []).filter((each) => each.path === path);
  const listed = listing?.kind === "entries" ? listing.entries : [];
  // The node creates an empty folder anyway, but must learn that the last file was deleted.
  const isNeeded = listed.some(({ type }) => type !== "directory") || (exists && seeds.length > 0);
  const entries = isNeeded ? listed : [];
  const fingerprint = await keyOf(mount.path, asInAnyCheckout(entries));
  const id = createHash("sha256")
    .update(JSON.stringify([checkout, choice]))
    .digest("base64url");
  const sender = checkout && `${isTracked ? "git:" : ""}${id}`;
  const common = { mount, path, leftOut, spared, entries, fingerprint, sender };
  if (!exists) return { ...common, state: "new", earlier: null };
  const same = seeds.find((seed) => seed.fingerprint === fingerprint);
  const earlier = same ?? seeds[0] ?? null;
  if (entries.length === 0)
    return { ...common, state: earlier && listing ? "missing" : "same", earlier };
  if (same && !lost.includes(path)) return { ...common, state: "same", earlier };
  return { ...common, state: isHeld ? "held" : "edited", earlier };
}

/** Returns `lost` of a situation. `records` are all of the cluster. */
export async function lostPaths(
  client: Client,
  { job, services, sender }: Pick<Situation, "job" | "services" | "sender">,
  records: readonly VolumeView[],
): Promise<readonly string[]> {
  const isUnused = ({ path }: Seed): boolean =>
    records.every(({ name, isUsed }) => !isUsed || !isSeeded(name, { path: pathName(job, path) }));
  const due = services
    .flatMap(({ seeds = [] }) => seeds)
    .filter((seed) => sender !== null || isUnused(seed));
  const lost: string[] = [];
  for (const [key, seeds] of Map.groupBy(due, ({ content }) => content))
    if ((await findHeld(client, [key], [])).manifests.length === 0)
      lost.push(...seeds.map(({ path }) => path));
  return lost;
}
