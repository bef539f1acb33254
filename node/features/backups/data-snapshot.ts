import { realpath, rename } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { present } from "../../../lib/assert.ts";
import { sum } from "../../../lib/collections.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { requireClearWay } from "../../../runtime/data/install.ts";
import { isWithin } from "../../../runtime/data/paths.ts";
import type { Place } from "../../../runtime/data/places.ts";
import { isOutOfRoom, keepingReserve, requireRoom } from "../../../runtime/data/room.ts";
import { hasSelinux } from "../../../runtime/data/selinux.ts";
import {
  captureFolder,
  dataIn,
  incomingFolder,
  openIncoming,
  requireCapture,
  sealIncoming,
  generationFolder,
  requireData,
} from "../../../runtime/data/store.ts";
import { eachPart, removeTree, runTool, treeBytes } from "../../../runtime/data/tools.ts";
import type { DataHost, Work } from "../../../runtime/data/work.ts";
import type { DataResult, OrderOf } from "../../../state/data/records.ts";
import { listSnapshots, requireReadable, saveSnapshot } from "./repository.ts";
import { type Access, isResticBefore, newerResticHint, restic, withoutLabels } from "./restic.ts";
import type { SavedPart, Snapshot } from "./snapshots.ts";
import { signatureOf } from "./writers.ts";

/* Carries the parts of a dataset between a node's store and a snapshot. */

/** `%S` is the share of a file that is on the disk. */
const FIND_HOLES = String.raw`find "$1" -type f -size +8 -printf '%S\n' | grep -m1 -e '^0' -e e-`;
const FIND_ODD_LINKS = String.raw`find "$1" -type l -printf '%l\n' | LC_ALL=C.UTF-8 grep -m1 -axv '.*'`;

async function finds(script: string, path: string, signal: AbortSignal): Promise<boolean> {
  return (await runTool(["sh", "-c", script, "sh", path], signal, [0, 1])) !== "";
}

/** Throws if the data is missing, because restic would leave it out and still succeed. */
async function pathToUpload(place: Place, generation: string | undefined): Promise<string> {
  if (generation === undefined) await requireCapture(place);
  const folder =
    generation === undefined ? captureFolder(place) : generationFolder(place, generation);
  await requireData(folder);
  return realpath(dataIn(folder));
}

export async function uploadData(
  access: Access,
  places: readonly Place[],
  { target, volumes, dateMs, generation, provenance, isExtra }: OrderOf<"upload">,
  progress: Work["progress"],
): Promise<DataResult> {
  const { signal } = access;
  const parts = await eachPart(places, async (place): Promise<SavedPart> => {
    const [{ part }, path] = [place, await pathToUpload(place, generation)];
    const [bytes, hasHoles, hasOddLinks] = await Promise.all([
      treeBytes(path, signal),
      finds(FIND_HOLES, path, signal),
      finds(FIND_ODD_LINKS, path, signal),
    ]);
    if (hasOddLinks && (await isResticBefore(access, "0.17"))) {
      const message = `${place.name} has a link whose target is not UTF-8, which this restic would damage`;
      throw new OrchError(fault("conflict", message, newerResticHint("0.17")));
    }
    return {
      id: part.id,
      source: part.kind === "path" ? part.path : null,
      path,
      bytes,
      hasHoles,
      hasLabels: hasSelinux(),
    };
  });
  const ids = volumes.map(({ name, slot, sinceMs }) => ({ name, slot, sinceMs }));
  const about = { dateMs, jobs: null, volumes: ids, parts, provenance, isExtra };
  const how = { cwd: null, isDamaged: target.damage !== undefined };
  await saveSnapshot(access, { ...signatureOf(target, "data"), ...about }, progress, how);
  return { bytes: Object.fromEntries(parts.map(({ id, bytes }) => [id, bytes])) };
}

export async function downloadData(
  access: Access,
  { host, places }: { readonly host: DataHost; readonly places: readonly Place[] },
  { snapshot, origins, operation, ...ahead }: OrderOf<"download">,
  progress: Work["progress"],
): Promise<DataResult> {
  const listing = await listSnapshots(access);
  const wanted = places.map((place) => {
    const origin = origins?.find((each) => each.id === place.part.id);
    const { part, backup: id = snapshot } = origin ?? { ...place, backup: snapshot };
    const found = listing.snapshots.find((each) => each.id === id);
    if (found === undefined) requireReadable(listing);
    const saved = { ...savedPart(found, { ...place, part }), id };
    return { place, saved, incoming: dataIn(incomingFolder(place)) };
  });
  const totalBytes = sum(wanted.map(({ saved }) => saved.bytes));
  const [bytes, beganMs]: [Record<string, number>, number] = [{}, performance.now()];
  const onWritten = (written: number): void => {
    const doneBytes = Math.min(totalBytes, sum(Object.values(bytes)) + written);
    const leftMs = ((performance.now() - beganMs) * (totalBytes - doneBytes)) / (doneBytes + 1);
    progress({
      doneBytes,
      totalBytes,
      leftMs: doneBytes > totalBytes / 100 ? Math.round(leftMs) : null,
    });
  };
  await requireClearWay(host, places, ahead);
  // Each run of restic takes most of a second to open the repository, so parts share one.
  // An old restic fills holes, and all parts of a run would then need their full size at once.
  const fillsHoles =
    wanted.some(({ saved }) => saved.hasHoles) && (await isResticBefore(access, "0.15"));
  const runs = Map.groupBy(wanted, (one) => {
    const { id, path, hasHoles, hasLabels } = one.saved;
    const isPiece = wanted.some((other) => other !== one && isWithin(path, other.saved.path));
    return isPiece || (hasHoles && fillsHoles)
      ? one
      : [id, dirname(one.place.store), hasHoles, hasLabels].join();
  });
  for (const run of runs.values()) {
    const free = async (): Promise<void> => {
      for (const { incoming } of run) await removeTree(incoming);
    };
    for (const { place } of run)
      await removeTree(scratchOf(await openIncoming(place)), access.signal);
    await free();
    const { place: first } = present(run[0], "a group has a member");
    await requireRoom(
      first,
      { bytes: sum(run.map(({ saved }) => saved.bytes)) },
      origins !== undefined,
    );
    const write = (signal: AbortSignal): Promise<void> =>
      restoreParts({ ...access, signal }, run, onWritten);
    await keepingReserve([first], access.signal, write, free).catch((error: unknown) => {
      if (!fillsHoles || !isOutOfRoom(error) || !run.some(({ saved }) => saved.hasHoles))
        throw error;
      const hint = `Free some space, or keep the holes of sparse files, which this restic fills. ${newerResticHint("0.15")}`;
      throw new OrchError({ ...faultOf(error), hint }, error);
    });
    for (const { place, incoming } of run)
      bytes[place.part.id] = await treeBytes(incoming, access.signal);
  }
  await requireClearWay(host, places, ahead);
  await eachPart(places, (place) => sealIncoming(place, operation, access.signal));
  return { bytes };
}

/** A mounted folder may be in the snapshot as a piece of another one. */
export function savedPart(
  snapshot: Snapshot | undefined,
  { part, name }: Pick<Place, "part" | "name">,
): SavedPart {
  const own = snapshot?.parts.find(({ id }) => id === part.id);
  if (own !== undefined) return own;
  for (const { source, ...above } of snapshot?.parts ?? [])
    if (part.kind === "path" && source !== null && `${part.path}/`.startsWith(`${source}/`))
      return { ...above, source, path: above.path + part.path.slice(source.length), bytes: 0 };
  throw lacks(name);
}

function lacks(name: string): OrchError {
  const message = `The snapshot is gone, or does not have ${name}`;
  return new OrchError(fault("not-found", message, "`orch backup ls NAME` shows the snapshots."));
}

function scratchOf(incoming: string): string {
  return join(dirname(incoming), "restic");
}

/** A saved part, and where it goes. Its `id` is that of the snapshot. */
interface Wanted {
  readonly saved: SavedPart;
  readonly incoming: string;
}

/**
 * Restores parts of one snapshot that need the same flags, and go to one disk. `only` is the one
 * path in each part that is wanted.
 */
export async function restoreParts(
  access: Access,
  wanted: readonly Wanted[],
  onWritten: (bytes: number) => void,
  only: string = "",
): Promise<void> {
  const first = present(wanted[0], "a part is wanted");
  const [{ id, hasHoles, hasLabels }, scratch] = [first.saved, scratchOf(first.incoming)];
  const fillsHoles = hasHoles && (await isResticBefore(access, "0.15"));
  const words = ["restore", id, "--no-lock", `--target=${scratch}`];
  for (const { saved } of wanted)
    words.push(`--include=${join(saved.path, only).replaceAll(/[\\*?[\]]/gu, String.raw`\$&`)}`);
  if (hasHoles && !fillsHoles) words.push("--sparse");
  // Older versions can write wrong content from a bad file, and still succeed.
  if (await isResticBefore(access, "0.13")) words.push("--verify");
  if (!hasLabels) words.push(...(await withoutLabels(access)));
  try {
    await restic(access, words, { onWritten, onLine: () => false });
    for (const {
      saved: { path },
      incoming,
    } of wanted) {
      // No link in the snapshot may lead to other files of this machine.
      const restored = await realpath(join(scratch, path)).catch(() => null);
      if (restored === null || restored !== join(await realpath(scratch), resolve("/", path)))
        throw lacks(path);
      if (fillsHoles)
        await runTool(
          ["cp", "-aT", "--sparse=always", "--reflink=never", "--", restored, incoming],
          access.signal,
        );
      else await rename(restored, incoming);
    }
  } finally {
    await removeTree(scratch);
  }
}
