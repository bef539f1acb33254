import { dirname } from "node:path";
import { sum } from "../../../lib/collections.ts";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { ON_NETWORK } from "../../../state/data/lineage.ts";
import type { DataResult } from "../../../state/data/records.ts";
import { MAX_PAUSE_MS } from "../../../state/schemas/services/protection.ts";
import { requireReplaceable, requireSource } from "../checks.ts";
import { placesOf } from "../places.ts";
import { keepingReserve, requireRoom } from "../room.ts";
import { advanceMark, requireDescendants, sightsOf } from "../sights.ts";
import { captureFolder, dataIn, generationFolder, removeSealed, requireCapture } from "../store.ts";
import { statOrNull, treeBytes } from "../tools.ts";
import { containersUsing, namesOf, requireNoProcess } from "../users.ts";
import { PartCapture } from "./part.ts";
import { type Capturing, whilePaused } from "./pause.ts";

const TRIES = 3;
/** A longer preparation is repeated, because the pause must compare all that changed during it. */
const LONG_PREPARATION_MS = 2_000;

type Parts = readonly PartCapture[];

/** Brings the captures of all parts to one moment. See docs/internals/data-on-disk.md. */
export async function takeCapture(capturing: Capturing, signal: AbortSignal): Promise<DataResult> {
  const { host, order } = capturing;
  const { operation, snapshot, isSpare, expected } = order;
  const places = (await placesOf(host, order.parts)).map((place) =>
    Object.assign({ isSpare }, place),
  );
  for (const place of places) await requireSource(place);
  // A snapshot that cannot return would only promise an undo.
  for (const place of snapshot === "prepare" ? places : []) await requireReplaceable(host, place);
  await requireDescendants(places, expected);
  const parts = await Promise.all(places.map((place) => PartCapture.open(place)));
  const keptPath = ({ place }: PartCapture): string => dataIn(generationFolder(place, operation));
  const isKept = await each(
    parts,
    async (part) => snapshot === "keep" && (await statOrNull(keptPath(part))) !== null,
  );
  const free = (): Promise<unknown> =>
    each(parts, ({ place }) => removeSealed(captureFolder(place)));
  let taken: DataResult = { generation: operation };
  const exact = new Map<PartCapture, number>();
  try {
    // A generation never changes, even if its order comes again.
    if (!isKept.includes(true) && parts.some(({ earlier }) => earlier !== operation))
      taken = await keepingReserve(
        places,
        signal,
        (limit) => updateChanged(capturing, parts, exact, limit),
        free,
      );
  } finally {
    await each(parts, (part) => part.tidy());
  }
  if (snapshot === "prepare") return {};
  await each(snapshot === "keep" ? parts.filter((_, i) => !isKept[i]) : [], async (part) => {
    await requireCapture(part.place);
    await part.keep(operation);
  });
  const sizes = await each(parts, async (part) => {
    const bytes =
      exact.get(part) ??
      (await (snapshot ? treeBytes(keptPath(part), signal) : part.bytes(signal)));
    return [part.place.part.id, bytes] as const;
  });
  const sights = await sightsOf(places);
  const folders = Object.entries(sights).flatMap(([id, { folder }]) =>
    folder && folder !== ON_NETWORK ? [[id, folder] as const] : [],
  );
  return {
    ...taken,
    bytes: Object.fromEntries(sizes),
    folders: Object.fromEntries(folders),
    ...(expected && { sights }),
  };
}

/** Spares the parts whose prepared copies are still exact, and puts their sizes into `exact`. */
async function updateChanged(
  capturing: Capturing,
  parts: Parts,
  exact: Map<PartCapture, number>,
  signal: AbortSignal,
): Promise<DataResult> {
  const { snapshot, operation, expected } = capturing.order;
  for (const part of snapshot === "keep" ? parts : []) {
    const bytes = await part.exactBytes();
    if (bytes !== null) exact.set(part, bytes);
  }
  const [spared, changed] = [[...exact.keys()], parts.filter((part) => !exact.has(part))];
  const taken =
    changed.length === 0
      ? { generation: operation, pauseMs: 0 }
      : await update(capturing, changed, signal);
  // Only data that is the same before and after the others' pause is from the same moment.
  if ((await each(spared, (part) => part.exactBytes())).includes(null)) {
    exact.clear();
    for (const part of changed) part.distrust();
    return update(capturing, parts, signal);
  }
  await each(spared, async (part) => {
    if (expected) await advanceMark(part.place, expected);
    await part.finishExact(operation);
  });
  return taken;
}

async function update(
  capturing: Capturing,
  parts: Parts,
  signal: AbortSignal,
): Promise<DataResult> {
  const [{ host, order }, places] = [capturing, parts.map(({ place }) => place)];
  const finish = async (generation: string, pauseMs: number): Promise<DataResult> => {
    await each(parts, (part) => part.finish(generation, signal));
    return { generation, pauseMs };
  };
  await each(parts, (part) => part.look(signal));
  const earlier = parts[0]?.earlier ?? null;
  // A snapshot takes the capture away, so that needs its room anew.
  if (!order.snapshot && earlier !== null && parts.every((part) => part.earlier === earlier)) {
    const unchanged = await each(parts, (part) => part.isUnchanged(signal));
    if (unchanged.every(Boolean)) return finish(earlier, 0);
  }
  await requireNoProcess(host, places, "write");
  await begin(capturing, parts, signal);
  if (order.snapshot === "prepare") {
    await prepare(parts, signal);
    await each(parts, (part) => part.suspend(signal));
    return {};
  }
  for (let tries = 0; tries < TRIES; tries++) {
    // A writer may come and go, and a pause is short enough to fall between its writes.
    const idle = tries === 0 ? await withoutWriters(capturing, parts) : [];
    const pauseMs = await copyAll(capturing, parts, { idle, mayRepeat: tries === 0 }, signal);
    if (pauseMs !== null) {
      await each(parts, async ({ place }) => order.expected && advanceMark(place, order.expected));
      return finish(order.operation, pauseMs);
    }
    for (const part of parts) part.distrust();
    await each(parts, (part) => part.look(signal));
  }
  const message = `Cannot copy ${namesOf(places)} from one moment: something could write there during each of ${TRIES} tries`;
  const hint =
    "Look for a container that keeps restarting, or a writer that is not in a container.";
  throw new OrchError(fault("conflict", message, hint));
}

async function begin({ order }: Capturing, parts: Parts, signal: AbortSignal): Promise<void> {
  // The spare capture can go, because no upload reads the first one now.
  if (!order.isSpare)
    await each(parts, ({ place }) =>
      removeSealed(captureFolder({ ...place, isSpare: true }), signal),
    );
  const needs = await each(parts, async (part) => ({
    place: part.place,
    ...(await part.begin(signal)),
  }));
  for (const onDisk of Map.groupBy(needs, ({ place }) => dirname(place.store)).values()) {
    const bytes = sum(onDisk.map((need) => need.bytes));
    const inodes = sum(onDisk.map((need) => need.inodes));
    for (const { place } of onDisk.slice(0, 1))
      await requireRoom(place, { bytes, inodes }, order.isModest);
  }
}

async function withoutWriters({ host }: Capturing, parts: Parts): Promise<Parts> {
  const writers = await each(parts, ({ place }) => containersUsing(host, [place], "write"));
  return parts.filter((_, i) => writers[i]?.length === 0);
}

/** Returns the length of the pause, or null if another try is needed. */
async function copyAll(
  capturing: Capturing,
  parts: Parts,
  { idle, mayRepeat }: { readonly idle: Parts; readonly mayRepeat: boolean },
  signal: AbortSignal,
): Promise<number | null> {
  // A stopped database may be large, and the other services need not stand still for it.
  const busy = parts.filter((part) => !idle.includes(part));
  const steps = [copy(idle, idle, true, signal), prepare(busy, signal).then(() => true)];
  await Promise.allSettled(steps);
  if ((await Promise.all(steps)).includes(false)) return null;
  const places = parts.map(({ place }) => place);
  try {
    return await whilePaused(capturing, places, (limit) => copy(busy, parts, false, limit), signal);
  } catch (error) {
    const cause = faultOf(error);
    if (cause.details["maxPauseMs"] === undefined) throw error;
    const [workMs, { maxPauseMs }] = [await measureWork(busy, signal), capturing.order];
    // If the work fits, the machine was only busy for a moment. That must not call a release off.
    if (workMs < maxPauseMs && mayRepeat) return null;
    throw new OrchError({ ...cause, hint: pauseHint(Math.max(maxPauseMs, workMs)) });
  }
}

/** Measures the work of a pause while the services run. */
async function measureWork(parts: Parts, signal: AbortSignal): Promise<number> {
  const beganMs = performance.now();
  await each(parts, (part) => part.look(signal));
  await each(parts, (part) => part.prepare(signal));
  return performance.now() - beganMs;
}

function pauseHint(neededMs: number): string {
  const limitS = 5 * Math.ceil((3 * neededMs) / 5_000);
  const reflinks =
    "If large files change, a file system with reflinks, such as XFS or btrfs, shortens the pause.";
  return limitS * 1000 > MAX_PAUSE_MS
    ? `No \`max_pause\` is long enough. ${reflinks}`
    : `The services must stand still for about ${Math.ceil(neededMs / 1000)} s. To allow that, raise \`max_pause\` to ${limitS}s wherever the file sets it, or add \`x-orch: {data: {max_pause: ${limitS}s}}\` at its top. ${reflinks}`;
}

async function prepare(parts: Parts, signal: AbortSignal): Promise<void> {
  const beganMs = performance.now();
  await each(parts, (part) => part.prepare(signal));
  if (performance.now() - beganMs < LONG_PREPARATION_MS) return;
  await each(parts, (part) => part.look(signal));
  await each(parts, (part) => part.prepare(signal));
}

/**
 * Copies parts that nothing writes to. Returns false if one of `watched` has changed meanwhile.
 * That also excuses a program that has failed.
 */
async function copy(
  parts: Parts,
  watched: Parts,
  areIdle: boolean,
  signal: AbortSignal,
): Promise<boolean> {
  await each(parts, (part) => part.listPaused(signal));
  const copying = each(parts, (part) => part.copyPaused(areIdle, signal));
  await Promise.allSettled([copying]);
  if ((await each(watched, (part) => part.isUndisturbed(signal))).includes(false)) return false;
  await copying;
  return true;
}

/** Takes a step for all parts at once. It throws only when no step is still at work. */
async function each<Result>(
  parts: Parts,
  step: (part: PartCapture) => Promise<Result>,
): Promise<Result[]> {
  const steps = parts.map(step);
  await Promise.allSettled(steps);
  return Promise.all(steps);
}
