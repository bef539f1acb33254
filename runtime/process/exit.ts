import type { ContainerStatus } from "../engine.ts";
import { exitMessage } from "../exit-message.ts";
import { ranOutOfMemory } from "./cgroup.ts";
import { type ExitRecord, readExit, writeExit } from "./files.ts";
import { bootId, type GroupLeader, signalGroup } from "./shim.ts";

const KILLED = 137;

interface EndedRun {
  readonly folder: string;
  readonly run: number;
  readonly leader: GroupLeader | null;
}

/**
 * Finds out how a run has ended whose shim is gone. `found` means that it ended while the node did
 * not run.
 */
export function settleExit(ended: EndedRun, how: "watched" | "found"): Partial<ContainerStatus> {
  const { folder, run, leader } = ended;
  const record = readExit(folder);
  const { exitCode, cause, finishedAtMs } = record?.run === run ? record : recordKill(ended);
  const isOutOfMemory = exitCode === KILLED && ranOutOfMemory(folder);
  const message = isOutOfMemory ? "out of memory" : exitMessage(exitCode);
  const hasRebooted = (leader?.boot ?? bootId()) !== bootId();
  // A script may signal its own group when it is done. So a signal counts only if the node or the
  // machine went down too.
  const isInterrupted =
    cause === "shutdown" ||
    (cause === "signalled" && how === "found") ||
    (cause === "" && hasRebooted);
  return {
    state: "exited",
    exitCode,
    message,
    finishedAtMs,
    ...(isInterrupted && { isInterrupted }),
    ...(isOutOfMemory && { isOutOfMemory }),
  };
}

/** The shim was killed. Kills the rest of its group, because nothing watches it any longer. */
function recordKill({ folder, run, leader }: EndedRun): ExitRecord {
  if (leader !== null) signalGroup(leader, "SIGKILL");
  try {
    writeExit(folder, run, KILLED);
  } catch {
    // A failed write is harmless, because the node infers the kill again after a restart.
  }
  return { run, exitCode: KILLED, cause: "", finishedAtMs: Date.now() };
}
