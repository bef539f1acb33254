import { rename, rm, rmdir } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { syncFolder } from "../../io/files.ts";
import { fault } from "../../lib/errors.ts";
import type { DataResult, OrderOf, Part } from "../../state/data/records.ts";
import { STACK_LABEL } from "../../state/swarm/names.ts";
import { dataHome } from "../../state/tasks/volume.ts";
import { forgetMarks } from "./changes.ts";
import { requireExpendable } from "./checks.ts";
import { engineOf } from "./engine.ts";
import { isWithin, mountPoints, withoutLinks } from "./paths.ts";
import { withPinned } from "./pinned.ts";
import { type Place, possiblePlaces } from "./places.ts";
import {
  captureFolder,
  generationFolder,
  incomingFolder,
  installerNote,
  removeSealed,
  sizeNote,
  unfinishedFolder,
} from "./store.ts";
import { removeTree, runTool, statOrNull, textOrNull } from "./tools.ts";
import { requireUnused } from "./users.ts";
import type { DataHost, Work } from "./work.ts";
import { removeMark } from "./sights.ts";

const FILES_STAY = fault("invalid", "The node leaves these files alone", "Delete them by hand.");

/**
 * Deletes kept data. It creates no file, so that it also works on a full disk. The result has a
 * failure if files stay in the volume's place, because they are not for this node to delete.
 */
export async function drop(
  host: DataHost,
  { parts, what, generation }: OrderOf<"drop">,
  { signal }: Work,
): Promise<DataResult> {
  // A drop is tried until it succeeds, and until then no task may use the volume on this node.
  const places = await possiblePlaces(host, parts);
  let isGone = what !== "left" || places.length === parts.length;
  for (const place of places) {
    if (what === "generation") await dropGeneration(place, generation, signal);
    else if (what === "left") isGone = (await dropLeft(host, place, signal)) && isGone;
    else await dropWork(place, signal);
    const folders = [generationFolder(place, generation), unfinishedFolder(place, generation)];
    for (const mayBeEmpty of [...folders.map((folder) => dirname(folder)), place.store])
      await rmdir(mayBeEmpty).catch(() => undefined);
  }
  return isGone ? {} : { failure: FILES_STAY };
}

/** Deletes a volume, unless a container other than an ended task has it. It may be missing. */
export async function remove(
  host: DataHost,
  { name, parts }: OrderOf<"remove">,
  { signal }: Pick<Work, "signal"> = new AbortController(),
): Promise<DataResult> {
  if (host.docker() === null) return {};
  const [engine, places] = [await engineOf(host), await possiblePlaces(host, parts)];
  await engine.releaseVolume(name);
  await engine.removeVolume(name);
  for (const place of places) {
    if (place.part.mirrorSet !== undefined) await dropLeft(host, place, signal);
    await removeMark(place);
    await rmdir(place.store).catch(() => undefined);
  }
  return {};
}

async function dropGeneration(
  place: Place,
  generation: string,
  signal: AbortSignal,
): Promise<void> {
  const [folder, dropped] = [
    generationFolder(place, generation),
    join(place.store, `dropped-${generation}`),
  ];
  await removeTree(unfinishedFolder(place, generation), signal);
  await removeTree(dropped, signal);
  if ((await statOrNull(folder)) === null) return;
  // A half-deleted generation must not look complete.
  await rename(folder, dropped);
  await syncFolder(dirname(folder));
  await removeTree(dropped, signal);
}

async function dropWork(place: Place, signal: AbortSignal): Promise<void> {
  for (const folder of [
    captureFolder(place),
    captureFolder({ ...place, isSpare: true }),
    incomingFolder(place),
  ])
    await removeSealed(folder, signal);
  await forgetMarks(place);
  await rm(sizeNote(place), { force: true });
}

/** Returns whether the files are gone. */
async function dropLeft(host: DataHost, place: Place, signal: AbortSignal): Promise<boolean> {
  const { part, name } = place;
  // Two nodes on one machine share the place, so it may have the new owner's data.
  const installer = (await textOrNull(installerNote(place))) ?? host.folder;
  if (installer !== host.folder && (await statOrNull(dirname(installer))) !== null) return false;
  await requireUnused(host, [place], "any");
  let isGone = true;
  if (isFolder(part)) isGone = await deleteLive(host, place, signal);
  else {
    const engine = await engineOf(host);
    const declared = part.kind === "volume" ? part.driver : null;
    const device = ((await engine.volume(name))?.driver ?? declared)?.options["device"];
    await engine.releaseVolume(name);
    if (device !== undefined)
      isGone = mayEmpty(part, device) && (await deleteLive(host, place, signal));
    // If the job does not name the bound folder, only the volume says where the store is.
    if (device === undefined || declared !== null) await engine.removeVolume(name);
  }
  await rm(installerNote(place), { force: true });
  await removeMark(place);
  return isGone;
}

/**
 * Whether a drop may empty the folder that the engine's volume binds. The manager has judged only
 * the folder that the order names, and knows none once the job is gone.
 */
export function mayEmpty(part: Part, device: string): boolean {
  if (part.kind !== "volume") return false;
  if (device === part.driver?.options["device"]) return true;
  const job = part.labels[STACK_LABEL];
  return job !== undefined && isWithin(resolve(device), dataHome(job));
}

/** Whether the data has no volume of its own in the engine. */
function isFolder({ kind, mirrorSet }: Part): boolean {
  return kind === "path" || mirrorSet !== undefined;
}

/** A mount point, or the folder that a volume binds, is only emptied. */
async function deleteLive(host: DataHost, place: Place, signal: AbortSignal): Promise<boolean> {
  const { live, part } = place;
  // What lies behind a link is not the part's data.
  if ((await withoutLinks(dirname(live))) !== dirname(live)) return false;
  if ((await statOrNull(live)) === null) return true;
  await requireExpendable(host, place);
  const stays = !isFolder(part) || (await mountPoints()).includes(live);
  await withPinned(live, (pinned) =>
    runTool(["find", pinned, "-xdev", "-mindepth", stays ? "1" : "0", "-delete"], signal),
  );
  return true;
}
