import { mkdir, rename, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { replaceFile, syncFolder } from "../../io/files.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { Place } from "./places.ts";
import { flush, removeTree, statOrNull, textOrNull } from "./tools.ts";

/* The folders in a part's store. Each has the data itself under the name `data`. */

export function captureFolder({ store, isSpare }: Place): string {
  return join(store, isSpare ? "spare-capture" : "capture");
}

export function incomingFolder({ store }: Place): string {
  return join(store, "incoming");
}

/** This folder exists only while the generation is complete. */
export function generationFolder({ store }: Place, generation: string): string {
  return join(store, "generations", generation);
}

/** This file marks a generation that may become live data, and so must share no file. */
export function snapshotNote(place: Place, generation: string): string {
  return join(generationFolder(place, generation), "snapshot");
}

/** Where a generation is while it is written. */
export function unfinishedFolder({ store }: Place, generation: string): string {
  return join(store, "unfinished", generation);
}

export function dataIn(folder: string): string {
  return join(folder, "data");
}

/** Creates a folder of a store, and those above it. Only root may enter them. */
export async function makeFolder({ store }: Place, folder: string): Promise<void> {
  await mkdir(dirname(dirname(store)), { recursive: true });
  await mkdir(folder, { recursive: true, mode: 0o700 });
}

/** Flushes the unfinished generation, and gives it its name. */
export async function finishGeneration(
  place: Place,
  generation: string,
  signal: AbortSignal,
): Promise<void> {
  const folder = generationFolder(place, generation);
  await requireData(unfinishedFolder(place, generation));
  await makeFolder(place, dirname(folder));
  await flush(place.store, signal);
  await rename(unfinishedFolder(place, generation), folder);
  await syncFolder(dirname(folder));
}

/** Call this before writing incoming data. Returns its path, where earlier data may still be. */
export async function openIncoming(place: Place): Promise<string> {
  await unseal(place, incomingFolder(place));
  return dataIn(incomingFolder(place));
}

/** Flushes the incoming data, and lets this operation install it. */
export function sealIncoming(place: Place, operation: string, signal: AbortSignal): Promise<void> {
  return seal(incomingFolder(place), operation, signal);
}

/** Lets this operation install the generation itself, which needs no room. */
export async function sealGeneration(
  place: Place,
  generation: string,
  operation: string,
): Promise<void> {
  await openIncoming(place);
  await replaceFile(sourceNote(place, operation), generation, { sync: "folder" });
  await replaceFile(join(incomingFolder(place), "seal"), operation, { sync: "folder" });
}

/** The folder whose data this operation installs. */
export async function installSource(place: Place, operation: string): Promise<string> {
  const generation = await textOrNull(sourceNote(place, operation));
  return generation === null ? incomingFolder(place) : generationFolder(place, generation);
}

function sourceNote(place: Place, operation: string): string {
  return join(incomingFolder(place), `source-${operation}`);
}

/** Returns the generation of the capture. Throws OrchError `not-found` if it is not complete. */
export async function requireCapture(place: Place): Promise<string> {
  const generation = await sealOf(captureFolder(place));
  if (generation !== null) return generation;
  const message = `The node has no complete capture of ${place.name}`;
  throw new OrchError(fault("not-found", message, "Try again."));
}

/** The operation that has completed the data in this folder. Null if it is not complete. */
export function sealOf(folder: string): Promise<string | null> {
  return textOrNull(join(folder, "seal"));
}

/** Throws OrchError `not-found`, also for a link, which could lead to files of this machine. */
export async function requireData(folder: string): Promise<void> {
  const stats = await statOrNull(dataIn(folder));
  if (stats?.isDirectory() === true || stats?.isFile() === true) return;
  const message = `No folder or file has arrived in ${folder}`;
  throw new OrchError(fault("not-found", message, "Check the source of the data."));
}

export async function seal(folder: string, operation: string, signal: AbortSignal): Promise<void> {
  await requireData(folder);
  await flush(folder, signal);
  await replaceFile(join(folder, "seal"), operation, { sync: "folder" });
}

export async function unseal(place: Place, folder: string): Promise<void> {
  await makeFolder(place, folder);
  await rm(join(folder, "seal"), { force: true });
  await syncFolder(folder);
}

/** Deletes a capture or incoming data. What vouches for it goes first, so no remainder counts. */
export async function removeSealed(folder: string, signal?: AbortSignal): Promise<void> {
  if ((await statOrNull(folder)) === null) return;
  for (const name of ["seal", "prepared"])
    await rm(join(folder, name), { force: true, recursive: true });
  await syncFolder(folder);
  await removeTree(folder, signal);
}

/** The file with the size of the data that an install will set aside. */
export function sizeNote({ store }: Place): string {
  return join(store, "live-bytes");
}

/** The file with the folder of the node that has installed the live data. */
export function installerNote({ store }: Place): string {
  return join(store, "installer");
}
