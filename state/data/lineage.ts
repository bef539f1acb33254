import { type Fault, fault } from "../../lib/errors.ts";
import type { breakSchema, expectationSchema, sightsSchema } from "../schemas/data/lineage.ts";
import type { DataOf } from "../schemas/data-of.ts";

/* Decides whether live data descends from what the cluster has seen. Node and manager both ask. */

export type Break = DataOf<typeof breakSchema>;
export interface Expectation extends DataOf<typeof expectationSchema> {}
export type Sights = DataOf<typeof sightsSchema>;

/**
 * Returns why no task may start with the data, or null. A folder that somebody has made anew and
 * filled is no break, because tools replace folders. It begins a branch.
 */
export function breakOf(expected: Expectation, sights: Sights): Break | null {
  for (const [id, { folder, mount, mark = 0 }] of Object.entries(expected.parts)) {
    const sight = sights[id];
    // Other checks refuse missing data.
    if (sight === undefined && expected.break !== undefined) return expected.break;
    if (sight === undefined) continue;
    if (folder === undefined || sight.folder === folder) {
      // Somebody may have deleted the store, which says nothing about the data.
      if ((sight.mark ?? (expected.break === "older" ? -1 : mark)) < mark) return "older";
    } else if (expected.break !== undefined) return expected.break;
    else if (isBelow(mount, sight.mount)) return "unmounted";
    else if (sight.isEmpty) return "empty";
  }
  return null;
}

function isBelow(inner: string | undefined, outer: string | undefined): boolean {
  if (inner === undefined || outer === undefined || inner === outer) return false;
  return outer === "/" || inner.startsWith(`${outer}/`);
}

/** Whether one of the folders is not the known one. */
export function isRemade({ parts }: Expectation, sights: Sights): boolean {
  return Object.entries(sights).some(
    ([id, { folder }]) => (parts[id]?.folder ?? folder) !== folder,
  );
}

/** Whether the cluster should hear of the sights. */
export function isNews(expected: Expectation, sights: Sights): boolean {
  const found = breakOf(expected, sights);
  if (found !== (expected.break ?? null)) return true;
  if (found !== null) return false;
  const isMoved = Object.entries(sights).some(
    ([id, each]) => expected.parts[id]?.mount !== each.mount,
  );
  return isMoved || isRemade(expected, sights);
}

/** Completes a sentence that begins with the name of the data. */
export const BREAK_WORDS: Readonly<Record<Break, string>> = {
  older: "has gone back to an earlier time",
  empty: "was made anew, and is empty",
  unmounted: "is on a disk that is not mounted",
};

export function breakFault(name: string, found: Break): Fault {
  const hint = "`orch status` says how to get the data back, or to accept this.";
  return fault("conflict", `${name} ${BREAK_WORDS[found]}`, hint, { break: found });
}
