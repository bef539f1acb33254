import type { LocalView } from "../../contract/local.ts";
import { type Fault, fault } from "../../lib/errors.ts";
import { isBeforeSharedRelease, OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";

/**
 * Returns the refusal to work with a node from before 0.4.0, or with a cluster that is below the
 * oldest working level. Returns null for any other. `wasWritten`: the node has accepted a change.
 */
export function releaseFault(local: LocalView, wasWritten: boolean): Fault | null {
  const { name, version, role, ready, log } = local;
  // A node knows the level only if it holds the log, and has caught up.
  const isLow = role !== "none" && ready && log.featureLevel < OLDEST_SHARED_LEVEL;
  if (!isLow && !isBeforeSharedRelease(version)) return null;
  const level = isLow ? ` at feature level ${log.featureLevel}` : "";
  const outcome = wasWritten ? ". It has accepted the request, but the outcome is not known" : "";
  return fault(
    "too-old",
    `Node ${name} runs orch ${version}${level}, which is too old for this command${outcome}`,
    "Run `orch cluster upgrade`, or use the orch that is installed on that node.",
  );
}
