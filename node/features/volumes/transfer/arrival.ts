import { dirname } from "node:path";
import { requireRoom } from "../../../../runtime/data/room.ts";
import { eachPart } from "../../../../runtime/data/tools.ts";
import type { Plan } from "./answers.ts";
import type { Reader, ReaderParts } from "./reader.ts";

/** The passes that bring one part up to date. They are planned before any of them runs. */
export interface Arrival {
  /** The size of the part. */
  readonly bytes: number;
  /** What the passes count as progress. */
  readonly readBytes: number;
  /** How much more of the disk the part will take. */
  readonly newBytes: number;
  readonly run: () => Promise<void>;
}

/** Plans all parts, checks that they fit together, and reads them. Returns the size of each. */
export async function receive(
  readers: readonly Reader[],
  { meter, stop }: Pick<ReaderParts, "meter" | "stop">,
  plan: (reader: Reader) => Promise<Arrival>,
): Promise<Record<string, number>> {
  const arrivals = await eachPart(
    readers,
    async (it) => ({ ...(await plan(it)), place: it.place }),
    stop,
  );
  const bytesByDisk = new Map<string, number>();
  for (const { place, newBytes } of arrivals) {
    const disk = dirname(place.store);
    const neededBytes = (bytesByDisk.get(disk) ?? 0) + Math.max(0, newBytes);
    await requireRoom(place, { bytes: neededBytes });
    bytesByDisk.set(disk, neededBytes);
  }
  meter.expect(arrivals.reduce((sum, { readBytes }) => sum + readBytes, 0));
  await eachPart(arrivals, ({ run }) => run(), stop);
  return Object.fromEntries(arrivals.map(({ place, bytes }) => [place.part.id, bytes]));
}

export function changedBytes({ changes, bytes }: Plan): number {
  return changes === null ? bytes : changes.changed.bytes + changes.large.bytes;
}

/** Reads the files that the plan lists into `path`. Returns false if one may have been left out. */
export async function readChanges(
  reader: Reader,
  { kind, changes }: Plan,
  path: string,
  flags: Readonly<Record<"changed" | "large", readonly string[]>>,
): Promise<boolean> {
  if (changes === null) return false;
  let isComplete = true;
  for (const pass of ["changed", "large"] as const) {
    const { files, bytes } = changes[pass];
    if (files > 0 && !(await reader.read({ pass, kind, path }, flags[pass], bytes)))
      isComplete = false;
  }
  return isComplete;
}
