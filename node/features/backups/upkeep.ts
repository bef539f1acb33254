import { hash } from "node:crypto";
import { dirname, join } from "node:path";
import { readFileText, replaceFile } from "../../../io/files.ts";
import { type Fault, faultOf } from "../../../lib/errors.ts";
import { plain } from "../../../lib/plain.ts";
import type { OrderOf } from "../../../state/data/records.ts";
import { listSnapshots, requireReadable, withLock } from "./repository.ts";
import { type Access, damageFault, isResticBefore } from "./restic.ts";
import { toForget } from "./retention.ts";
import { lineageOf } from "./snapshots.ts";
import { roundsOf } from "./writers.ts";

const READ_EVERY_MS = 7 * 86_400_000;
/** This many ids fit into one command line. The next round takes the rest. */
const MAX_FORGOTTEN = 10_000;

type Order = Pick<OrderOf<"upload">, "target" | "dateMs">;

/** What was found counts, even if a later step has failed. */
export interface Upkeep {
  rounds?: readonly string[];
  isSound?: true;
  failure?: Fault;
}

/** Checks and prunes the repository. The cluster must have no other operation on it. */
export async function keepUp(
  access: Access,
  { target, dateMs }: Order,
  log: (line: string) => void,
): Promise<Upkeep> {
  const [{ cluster }, found]: [{ cluster: string }, Upkeep] = [lineageOf(target), {}];
  try {
    const listing = await listSnapshots(access);
    requireReadable(listing);
    found.rounds = roundsOf(listing.rows.filter((each) => each.cluster === cluster));
    // The check comes first, because a damaged repository may need its older snapshots.
    await check(access, { target, dateMs });
    found.isSound = true;
    const ids = toForget(listing, target, dateMs);
    if (ids.length > 0)
      await withLock(access, ["forget", "--prune", ...ids.slice(0, MAX_FORGOTTEN)]);
    return found;
  } catch (error) {
    access.signal.throwIfAborted();
    const cause = faultOf(error);
    const message = plain(
      `The backup was saved, but checking and pruning have failed. ${cause.message}`,
    );
    if (cause.code !== "data-in-use") return { ...found, failure: { ...cause, message } };
    // Another cluster may be at work in the repository. The next round catches up.
    log(message);
    return target.damage === undefined || found.isSound
      ? found
      : { ...found, failure: damageFault(target.damage) };
  }
}

/** A backup relies on the files of earlier ones, so each round checks that they are all there. */
async function check(access: Access, { target, dateMs }: Order): Promise<void> {
  const note = join(dirname(access.cache), `checked-${hash("sha256", access.repository)}`);
  if (target.damage !== undefined) {
    // A sample could miss the bad file. Reading all is costly, so the quick check comes first.
    await withLock(access, ["check"]);
    await withLock(access, ["check", "--read-data"]);
  } else if (Math.abs(dateMs - Number(readFileText(note))) >= READ_EVERY_MS) {
    // Older versions take no size, so they read another hundredth each week.
    const hundredth = `${(Math.floor(dateMs / READ_EVERY_MS) % 100) + 1}/100`;
    const subset = (await isResticBefore(access, "0.13")) ? hundredth : "200M";
    await withLock(access, ["check", `--read-data-subset=${subset}`]);
  } else return withLock(access, ["check", "--with-cache"]);
  await replaceFile(note, String(dateMs));
}
