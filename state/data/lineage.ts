import { type Fault, fault } from "../../lib/errors.ts";
import type { breakSchema, expectationSchema, sightsSchema } from "../schemas/data/lineage.ts";
import type { DataOf } from "../schemas/data-of.ts";

/* Decides whether live data descends from what the cluster has seen. Node and manager both ask. */

export type Break = DataOf<typeof breakSchema>;
export interface Expectation extends DataOf<typeof expectationSchema> {}
export type Sights = DataOf<typeof sightsSchema>;

/** The identity of every folder on a network file system, whose inodes may change with a mount. */
export const ON_NETWORK = "network";

/**
 * Returns why no task may start with the data, or null. A folder that somebody has made anew and
 * filled is no break, because tools replace folders. It begins a branch.
 */
export function breakOf(expected: Expectation, sights: Sights): Break | null {
  for (const [id, { folder, mount, mark = 0, mayBeEmpty }] of Object.entries(expected.parts)) {
    const sight = sights[id];
    // Other checks refuse missing data.
    if (sight === undefined && expected.break !== undefined) return expected.break;
    if (sight === undefined) continue;
    if (isSameFolder(folder, sight)) {
      // A missing mark is too little evidence to stop a service. It begins a branch.
      if ((sight.mark ?? (expected.break === "older" ? -1 : mark)) < mark) return "older";
    } else if (expected.break !== undefined) return expected.break;
    else if (isBelow(mount, sight.mount)) return "unmounted";
    else if (sight.isEmpty && !mayBeEmpty) return "empty";
  }
  return null;
}

/** An earlier release has noted inodes also for network file systems. */
function isSameFolder(known: string | undefined, { folder }: Sights[string]): boolean {
  return known === undefined || folder === known || folder === ON_NETWORK;
}

function isBelow(inner: string | undefined, outer: string | undefined): boolean {
  if (inner === undefined || outer === undefined || inner === outer) return false;
  return outer === "/" || inner.startsWith(`${outer}/`);
}

/** Whether one of the folders is not the known one, or is from before its first mark. */
export function isRemade({ parts }: Expectation, sights: Sights): boolean {
  return Object.entries(sights).some(
    ([id, sight]) =>
      !isSameFolder(parts[id]?.folder, sight) ||
      (sight.mark === undefined && Boolean(parts[id]?.mark)),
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
  empty: "was made anew without its files",
  unmounted: "is on a disk that is not mounted",
};

export function breakFault(name: string, found: Break): Fault {
  const hint = "`orch status` says how to get the data back, or to accept this.";
  return fault("conflict", `${name} ${BREAK_WORDS[found]}`, hint, { break: found });
}
