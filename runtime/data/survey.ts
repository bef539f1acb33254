import { faultOf } from "../../lib/errors.ts";
import { PATH_LIMIT, type Survey } from "../../state/data/path-survey.ts";
import type { Part } from "../../state/data/records.ts";
import { requireExpendable } from "./checks.ts";
import { engineOf } from "./engine.ts";
import { isWithin, withoutLinks } from "./paths.ts";
import { placeOf } from "./places.ts";
import { statOrNull, treeBytes, treeInodes } from "./tools.ts";
import type { DataHost } from "./work.ts";

/** A tree that takes longer to walk is too large. */
const WALK_MS = 120_000;

/** Finds out whether a capture could take the path, and a restore replace it. Null if missing. */
export async function surveyPath(host: DataHost, part: Part): Promise<Survey | null> {
  // Such a node can capture no volume either, so no choice about one path would help.
  if (process.getuid?.() !== 0) return { kind: "data" };
  try {
    const place = await placeOf(host, part);
    const stats = await statOrNull(place.live);
    if (stats === null) return null;
    if (!stats.isDirectory() && !stats.isFile() && !stats.isSymbolicLink()) return { kind: "none" };
    const engine = host.docker() === null ? null : await (await engineOf(host)).folder();
    if (engine !== null && isWithin(await withoutLinks(engine), place.live))
      return { kind: "refused", reason: "it contains the folder of Docker" };
    await requireExpendable(host, place);
    return { kind: (await isLarge(place.live)) ? "large" : "data" };
  } catch (error) {
    const { reason } = faultOf(error).details;
    if (typeof reason !== "string") throw error;
    return { kind: "refused", reason: reason.slice(0, 500) };
  }
}

async function isLarge(path: string): Promise<boolean> {
  const signal = AbortSignal.timeout(WALK_MS);
  try {
    if ((await treeInodes(path, signal)) > PATH_LIMIT.inodes) return true;
    return (await treeBytes(path, signal)) > PATH_LIMIT.bytes;
  } catch (error) {
    if (signal.aborted) return true;
    throw error;
  }
}
