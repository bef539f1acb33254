import { stat } from "node:fs/promises";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { DataResult } from "../../../state/data/records.ts";
import { requireSource } from "../checks.ts";
import { placesOf } from "../places.ts";
import { keepingReserve } from "../room.ts";
import { captureFolder, removeSealed } from "../store.ts";
import { namesOf, requireNoProcess } from "../users.ts";
import { PartCapture } from "./part.ts";
import { type Capturing, whilePaused } from "./pause.ts";

const TRIES = 3;
/** A longer preparation is repeated, because the pause must compare all that changed during it. */
const LONG_PREPARATION_MS = 2_000;

type Parts = readonly PartCapture[];

/** Brings the captures of all parts to one moment. See docs/internals/data-on-disk.md. */
export async function takeCapture(capturing: Capturing, signal: AbortSignal): Promise<DataResult> {
  const { host, order } = capturing;
  const places = await placesOf(host, order.parts);
  for (const place of places) await requireSource(place);
  const parts = places.map((place) => new PartCapture(place));
  const free = (): Promise<unknown> =>
    each(parts, ({ place }) => removeSealed(captureFolder(place)));
  let taken: DataResult = { generation: order.operation };
  try {
    // A generation never changes, even if its order comes again.
    if (parts.some(({ earlier }) => earlier !== order.operation))
      taken = await keepingReserve(
        places,
        signal,
        (limit) => update(capturing, parts, limit),
        free,
      );
  } finally {
    await each(parts, (part) => part.tidy());
  }
  const sizes = await each(
    parts,
    async (part) => [part.place.part.id, await part.bytes(signal)] as const,
  );
  const folders: Record<string, string> = {};
  for (const { live, part } of places) {
    const top = await stat(live, { bigint: true });
    // Inodes are reused at once. A single file is made anew whenever an editor saves it.
    if (top.isDirectory()) folders[part.id] = `${top.ino} ${top.birthtimeNs}`;
  }
  return { ...taken, bytes: Object.fromEntries(sizes), folders };
}

async function update(
  capturing: Capturing,
  parts: Parts,
  signal: AbortSignal,
): Promise<DataResult> {
  const places = parts.map(({ place }) => place);
  const finish = async (generation: string, pauseMs: number): Promise<DataResult> => {
    await each(parts, (part) => part.finish(generation, signal));
    return { generation, pauseMs };
  };
  await each(parts, (part) => part.look(signal));
  const earlier = parts[0]?.earlier ?? null;
  if (earlier !== null && parts.every((part) => part.earlier === earlier)) {
    const unchanged = await each(parts, (part) => part.isUnchanged(signal));
    if (unchanged.every(Boolean)) return finish(earlier, 0);
  }
  await requireNoProcess(capturing.host, places, "write");
  await each(parts, (part) => part.begin(signal));
  for (let tries = 0; tries < TRIES; tries++) {
    await prepare(parts, signal);
    const pauseMs = await whilePaused(capturing, places, (limit) => copy(parts, limit), signal);
    if (pauseMs !== null) return finish(capturing.order.operation, pauseMs);
    for (const part of parts) part.distrust();
    await each(parts, (part) => part.look(signal));
  }
  const message = `Cannot copy ${namesOf(places)} from one moment: something could write there during each of ${TRIES} tries`;
  const hint =
    "Look for a container that keeps restarting, or a writer that is not in a container.";
  throw new OrchError(fault("conflict", message, hint));
}

async function prepare(parts: Parts, signal: AbortSignal): Promise<void> {
  const beganMs = performance.now();
  await each(parts, (part) => part.prepare(signal));
  if (performance.now() - beganMs < LONG_PREPARATION_MS) return;
  await each(parts, (part) => part.look(signal));
  await each(parts, (part) => part.prepare(signal));
}

/** Returns false if the data has changed meanwhile. That also excuses a program that has failed. */
async function copy(parts: Parts, signal: AbortSignal): Promise<boolean> {
  await each(parts, (part) => part.listPaused(signal));
  const copying = each(parts, (part) => part.copyPaused(signal));
  await Promise.allSettled([copying]);
  if ((await each(parts, (part) => part.isUndisturbed(signal))).includes(false)) return false;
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
