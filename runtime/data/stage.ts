import { randomUUID } from "node:crypto";
import { rename } from "node:fs/promises";
import { dirname } from "node:path";
import { syncFolder } from "../../io/files.ts";
import { codeOf, fault, OrchError } from "../../lib/errors.ts";
import type { DataResult, OrderOf } from "../../state/data/records.ts";
import { requireSource } from "./checks.ts";
import { requireClearWay } from "./install.ts";
import { type Asked, type Place, placeOf, placesOf } from "./places.ts";
import { cloneCommand, hasReflinks } from "./reflinks.ts";
import { isOutOfRoom, keepingReserve, requireRoom } from "./room.ts";
import { confined } from "./rsync.ts";
import {
  dataIn,
  generationFolder,
  incomingFolder,
  makeFolder,
  openIncoming,
  removeSealed,
  sealGeneration,
  sealIncoming,
} from "./store.ts";
import { eachPart, runTool, statOrNull, treeBytes, treeInodes } from "./tools.ts";
import { requireUnused } from "./users.ts";
import type { DataHost, Work } from "./work.ts";

/** Copies a generation, or what was left in place, to the incoming data. */
export async function stage(
  host: DataHost,
  order: OrderOf<"stage">,
  work: Work,
): Promise<DataResult> {
  const { generation, operation } = order;
  const places = await placesOf(host, order.parts);
  await requireClearWay(host, places, order);
  const [taken, asked]: [Place[], Asked] = [[], {}];
  const found: { place: Place; origin: Place; path: string }[] = [];
  for (const place of places) {
    const part = order.origins?.find(({ id }) => id === place.part.id)?.part;
    const origin = part === undefined ? place : await placeOf(host, part, asked);
    if (order.takesOrigins && generation !== null && (await take(origin, place, generation)))
      taken.push(place);
    else found.push({ place, origin, path: await sourceOf(origin, generation) });
  }
  const sources = await eachPart(found, async (source) => ({
    ...source,
    bytes: await treeBytes(source.path, work.signal),
  }));
  const origins = sources.map(({ origin }) => origin);
  if (generation === null) await requireUnused(host, origins, "write");
  const totalBytes = sources.reduce((sum, { bytes }) => sum + bytes, 0);
  const copyAll = async (signal: AbortSignal): Promise<void> => {
    let doneBytes = 0;
    for (const { place, origin, path, bytes } of sources) {
      work.progress({ doneBytes, totalBytes, leftMs: null });
      const incoming = await openIncoming(place);
      const inodes = await treeInodes(path, signal);
      const need = { bytes: (await hasReflinks(place)) ? 0 : bytes, inodes };
      await requireRoom(place, need, order.origins !== undefined);
      // The cp of a node that was killed may still write to its own draft.
      const draft = `${incoming}-${randomUUID()}`;
      const command = cloneCommand(path, draft);
      await runTool(generation === null ? await confined(origin, command) : command, signal);
      await rename(draft, incoming);
      doneBytes += bytes;
    }
  };
  const free = async (): Promise<void> => {
    for (const place of places) await removeSealed(incomingFolder(place));
  };
  await free();
  let consumed: string | null = null;
  try {
    await keepingReserve(places, work.signal, copyAll, free);
  } catch (error) {
    if (!order.mayConsume || generation === null || !isOutOfRoom(error)) throw error;
    consumed = generation;
  }
  if (generation === null) await requireUnused(host, origins, "write");
  await requireClearWay(host, places, order);
  await eachPart(places, async (place) => {
    const own = taken.includes(place) ? generation : consumed;
    if (own === null) await sealIncoming(place, operation, work.signal);
    else await sealGeneration(place, own, operation);
  });
  return { bytes: Object.fromEntries(sources.map(({ place, bytes }) => [place.part.id, bytes])) };
}

/** Moves a generation into another part's store. Returns false if that is on another disk. */
async function take(from: Place, to: Place, generation: string): Promise<boolean> {
  const [source, target] = [generationFolder(from, generation), generationFolder(to, generation)];
  if ((await statOrNull(dataIn(target))) !== null) return true;
  await sourceOf(from, generation);
  await makeFolder(to, dirname(target));
  try {
    await rename(source, target);
  } catch (error) {
    if (codeOf(error) === "EXDEV") return false;
    throw error;
  }
  for (const folder of [dirname(target), to.store, dirname(to.store)]) await syncFolder(folder);
  return true;
}

async function sourceOf(place: Place, generation: string | null): Promise<string> {
  if (generation === null) {
    await requireSource(place);
    return place.live;
  }
  const path = dataIn(generationFolder(place, generation));
  if ((await statOrNull(path)) !== null) return path;
  const message = `The copy of ${place.name} is missing: ${path} does not exist`;
  throw new OrchError(fault("not-found", message, "`orch volume ls` shows its other copies."));
}
