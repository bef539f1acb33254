import { mkdir, opendir, rename, rm, rmdir } from "node:fs/promises";
import { dirname } from "node:path";
import { replaceFile, syncFolder } from "../../io/files.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import type { DataResult, OrderOf } from "../../state/data/records.ts";
import { requireInstallable, requireReplaceable } from "./checks.ts";
import { engineOf } from "./engine.ts";
import { withPinned } from "./pinned.ts";
import { type Place, placesOf, possiblePlaces } from "./places.ts";
import {
  captureFolder,
  dataIn,
  generationFolder,
  incomingFolder,
  installerNote,
  installSource,
  makeFolder,
  sealOf,
  sizeNote,
  unseal,
} from "./store.ts";
import { eachPart, statOrNull, textOrNull, treeBytes } from "./tools.ts";
import { requireUnused } from "./users.ts";
import type { DataHost } from "./work.ts";

/** The service is down while the data that was set aside is measured. */
const MEASURE_MS = 500;

/**
 * Puts the incoming data in place, with two renames for each part. The disk shows how far an
 * earlier try has come: a seal without data means that the part is installed.
 */
export async function install(host: DataHost, order: OrderOf<"install">): Promise<DataResult> {
  const places = await placesOf(host, order.parts);
  const cleared = await possiblePlaces(host, order.cleared);
  const [toFill, toClear]: [Place[], Place[]] = [[], []];
  const sourceOf = (place: Place): Promise<string> => installSource(place, order.operation);
  let hasConsumed = false;
  for (const place of places) {
    await requireSealed(place, order.operation);
    const source = await sourceOf(place);
    if (await exists(dataIn(source))) toFill.push(place);
    hasConsumed ||= source !== incomingFolder(place);
  }
  const asideOf = (place: Place): string => dataIn(generationFolder(place, order.aside));
  // All clearing precedes the first part, which may lie inside a cleared folder.
  for (const place of toFill.length < places.length ? [] : cleared)
    if (!(await exists(asideOf(place))) && !(await isEmpty(place.live))) toClear.push(place);
  const changing = [...toFill, ...toClear];
  for (const place of changing) await requireReplaceable(host, place);
  await requireUnused(host, changing, "any");
  for (const place of toFill) await createVolume(host, place);
  for (const place of changing) {
    for (const folder of [captureFolder(place), captureFolder({ ...place, isSpare: true })])
      if (await exists(folder)) await unseal(place, folder);
    await withPinned(place.live, (live) => setAside(place, live, asideOf(place)));
  }
  for (const place of toFill) {
    await replaceFile(installerNote(place), host.folder);
    const source = await sourceOf(place);
    await withPinned(place.live, (live) => rename(dataIn(source), live));
    await syncFolder(source);
  }
  // A cleared volume needs its folder. A cleared path begins anew, as on a node without it.
  for (const place of cleared)
    if (place.part.kind !== "path" && (await exists(asideOf(place))))
      await withPinned(place.live, (live) => mkdir(live, { recursive: true }));
  const aside = await describeAside([...places, ...cleared], asideOf);
  return { ...aside, ...(hasConsumed && { hasConsumed }) };
}

/**
 * Throws OrchError if something would hold up the install. The steps before it ask this, because
 * they can still fail and leave the services running.
 */
export async function requireClearWay(
  host: DataHost,
  places: readonly Place[],
  { cleared, stopping }: Pick<OrderOf<"stage">, "cleared" | "stopping">,
): Promise<void> {
  await eachPart(places, (place) => requireInstallable(host, place));
  const toClear: Place[] = [];
  for (const place of await possiblePlaces(host, cleared))
    if (!(await isEmpty(place.live))) toClear.push(place);
  for (const place of toClear) await requireReplaceable(host, place);
  await requireUnused(host, [...places, ...toClear], "any", stopping);
}

async function describeAside(
  places: readonly Place[],
  asideOf: (place: Place) => string,
): Promise<DataResult> {
  const kept: Place[] = [];
  for (const place of places) if (await exists(asideOf(place))) kept.push(place);
  const slots = kept.flatMap(({ part }) => (part.kind === "anonymous" ? part.slot : []));
  const bytes: Record<string, number> = {};
  const limit = AbortSignal.timeout(MEASURE_MS);
  for (const place of places) {
    if (!kept.includes(place)) {
      // The anonymous volumes of a slot are recovered together, so the empty ones are needed too.
      if (place.part.kind !== "anonymous" || !slots.includes(place.part.slot)) continue;
      await makeFolder(place, dirname(asideOf(place)));
      await mkdir(asideOf(place));
    }
    const noted = async (): Promise<number> => Number(await textOrNull(sizeNote(place)));
    bytes[place.part.id] = await treeBytes(asideOf(place), limit).catch(noted);
  }
  return { bytes };
}

async function requireSealed(place: Place, operation: string): Promise<void> {
  if ((await sealOf(incomingFolder(place))) === operation) return;
  const message = `The new data of ${place.name} is missing from ${incomingFolder(place)}`;
  const hint = "Check that its disk is mounted. `orch volume ls` shows its copies.";
  throw new OrchError(fault("not-found", message, hint));
}

async function createVolume(host: DataHost, { part, name }: Place): Promise<void> {
  if (part.kind === "path" || part.mirrorSet !== undefined) return;
  const { labels, driver } = part.kind === "volume" ? part : { labels: {}, driver: null };
  await (await engineOf(host)).createVolume(name, labels, driver?.options ?? {});
}

async function setAside(place: Place, live: string, aside: string): Promise<void> {
  const stats = await statOrNull(live);
  if (stats === null) return;
  if (await isEmpty(live)) return stats.isDirectory() ? rmdir(live) : rm(live);
  if (await exists(aside)) {
    const message = `Something has written to ${place.live} while its data was being replaced`;
    throw new OrchError(fault("conflict", message, "Move that content away on that node."));
  }
  const folder = dirname(aside);
  await makeFolder(place, folder);
  for (const above of [dirname(folder), place.store]) await syncFolder(above);
  await rename(live, aside);
  await syncFolder(folder);
}

async function exists(path: string): Promise<boolean> {
  return (await statOrNull(path)) !== null;
}

async function isEmpty(path: string): Promise<boolean> {
  const stats = await statOrNull(path);
  if (stats?.isDirectory() !== true) return stats === null || stats.size === 0;
  const folder = await opendir(path);
  try {
    return (await folder.read()) === null;
  } finally {
    await folder.close();
  }
}
