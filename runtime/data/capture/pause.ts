import { addAbortListener } from "node:events";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { OrderOf } from "../../../state/data/records.ts";
import { engineOf } from "../engine.ts";
import type { Place } from "../places.ts";
import { containersUsing, namesOf } from "../users.ts";
import type { DataHost } from "../work.ts";
import { resumeNoted, writeNote } from "./pause-notes.ts";

export interface Capturing {
  readonly host: DataHost;
  readonly order: OrderOf<"capture">;
  readonly note: string;
  readonly onPause: (isPaused: boolean) => void;
}

/** The last part of the longest pause is left to the engine, for resuming. */
const RESUME = { share: 0.2, maxMs: 250 };

/**
 * Runs `copy` while all containers that write to the places are paused, and returns the length of
 * the pause. Returns null if `copy` returns false, or if a writer has run meanwhile.
 */
export async function whilePaused(
  capturing: Capturing,
  places: readonly Place[],
  copy: (signal: AbortSignal) => Promise<boolean>,
  signal: AbortSignal,
): Promise<number | null> {
  const { host, order, note, onPause } = capturing;
  const writers = await containersUsing(host, places, "write");
  const copyAndCheck = async (limit: AbortSignal): Promise<boolean> => {
    const isWhole = await copy(limit).catch(async (error: unknown) => {
      // A program fails if a writer deletes files under it.
      if (limit.aborted || (await areStillPaused())) throw error;
      return false;
    });
    return isWhole && areStillPaused();
  };
  const areStillPaused = async (): Promise<boolean> => {
    const now = await containersUsing(host, places, "write");
    const isKnown = (id: string): boolean => writers.some((writer) => writer.id === id);
    return (
      now.length === writers.length && now.every(({ id, isPaused }) => isPaused && isKnown(id))
    );
  };
  const ids = writers.filter(({ isPaused }) => !isPaused).map(({ id }) => id);
  if (ids.length === 0) return (await copyAndCheck(signal)) ? 0 : null;
  signal.throwIfAborted();
  await writeNote(note, { docker: host.docker(), ids });
  onPause(true);
  const beganMs = performance.now();
  const workMs = order.maxPauseMs - Math.min(RESUME.maxMs, RESUME.share * order.maxPauseMs);
  const late = AbortSignal.timeout(Math.floor(workMs));
  const limit = AbortSignal.any([signal, late]);
  const pausing = pauseAll(capturing, ids, limit);
  const copying = pausing.then((arePaused) => arePaused && copyAndCheck(limit));
  // A program that waits for the disk cannot be killed, so the containers do not wait for its end.
  const aborted = new Promise((resolve) => void addAbortListener(limit, resolve));
  await Promise.allSettled([pausing, Promise.race([copying, aborted])]);
  const isLate = late.aborted;
  await resumeNoted(note);
  const pauseMs = Math.ceil(performance.now() - beganMs);
  onPause(false);
  await Promise.allSettled([copying]);
  signal.throwIfAborted();
  if (isLate) throw tooLong(places, order.maxPauseMs);
  return (await copying) ? pauseMs : null;
}

/** Returns false if a container has ended, or was paused by somebody else. */
async function pauseAll(
  { host, note }: Capturing,
  ids: readonly string[],
  limit: AbortSignal,
): Promise<boolean> {
  const engine = await engineOf(host);
  const paused: string[] = [];
  const refused: string[] = [];
  // If one container is slow to pause, the others must still be resumed in time.
  const listener = addAbortListener(limit, () => {
    void Promise.allSettled(paused.map((id) => engine.resume(id)));
  });
  const calls = ids.map(async (id) =>
    ((await engine.pause(id, limit)) ? paused : refused).push(id),
  );
  await Promise.allSettled(calls);
  listener[Symbol.dispose]();
  if (refused.length > 0)
    await writeNote(note, {
      docker: host.docker(),
      ids: ids.filter((id) => !refused.includes(id)),
    });
  await Promise.all(calls);
  return refused.length === 0;
}

function tooLong(places: readonly Place[], maxPauseMs: number): OrchError {
  const message = `A copy of ${namesOf(places)} needs a pause of more than ${maxPauseMs / 1000} s, so it was given up and the containers run again`;
  const hint =
    "Raise `max_pause`. If large files change, a file system with reflinks, such as XFS or btrfs, shortens the pause.";
  return new OrchError(fault("conflict", message, hint, { maxPauseMs }));
}
