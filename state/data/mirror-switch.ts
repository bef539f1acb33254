import { fault } from "../../lib/errors.ts";
import type { Millis } from "../../lib/millis.ts";
import { isMirrored, mayPair, switchedSet } from "./mirror-sets.ts";
import type { DataOperation, DataState } from "./records.ts";
import { fail, type Verdict } from "./step.ts";

/** An owner opens its mount to orders only after the log has it. A current mirror proves that. */
const OPENING_MS = 10_000;

/** Holds a queued move into a set back until the set can take files. Null if it can. */
export function entryVerdict(
  state: DataState,
  { phase, volumes, createdAtMs }: DataOperation,
  now: Millis,
): Verdict | null {
  const set = state.mirrorSets.get(volumes[0]?.into ?? "");
  if (phase !== "queued" || set === undefined || isMirrored(set)) return null;
  const [{ isMounted, changedAtMs, trouble }, owner] = [set, state.nodes.get(set.owner)];
  if (owner?.liveness !== "ready" || (isMounted && now >= changedAtMs + OPENING_MS)) return null;
  if (!isMounted && trouble?.node === owner.id && trouble.atMs >= createdAtMs)
    return fail(trouble.fault);
  return { kind: "wait", reason: `${owner.name}, which prepares the mirrored file system` };
}

/**
 * Judges a move that hands a mirror set over. Null if nothing about the set holds it back. In
 * `precopy` the target becomes the current mirror, in `final` the owner flushes what the stopped
 * tasks have written, and in `install` the target mounts its image.
 */
export function switchVerdict(state: DataState, operation: DataOperation): Verdict | null {
  const set = state.mirrorSets.get(switchedSet(operation) ?? "");
  const { phase, targets, phaseAtMs } = operation;
  if (set === undefined || phase === "queued") return null;
  const [{ mirror, owner, trouble }, [target]] = [set, targets];
  const name = (target && state.nodes.get(target)?.name) ?? "the target";
  if (target !== undefined && !mayPair(state, owner, target)) {
    const message = "Mirrored data cannot move between a worker and a full member";
    return fail(fault("conflict", message, "Turn `mirror` off for the move."));
  }
  if (trouble !== undefined && trouble.node === target && trouble.atMs >= phaseAtMs)
    return fail(trouble.fault);
  if (phase === "install" && owner === target)
    return set.isMounted ? null : { kind: "wait", reason: `${name}, which mounts the data` };
  const isCurrent = set.isMounted && mirror?.isCurrent === true && mirror.node === target;
  if (isCurrent && phase !== "install") return null;
  if (phase === "precopy") return { kind: "wait", reason: `the mirror on ${name} to catch up` };
  return fail(fault("conflict", `The mirror on ${name} was lost meanwhile`, "Try again."));
}
