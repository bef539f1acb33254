import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { addAbortListener, once } from "node:events";
import { readFileText } from "../../../../io/files.ts";
import { spawnTied } from "../../../../io/tied.ts";
import type { Command } from "../../../../runtime/daemon/launch.ts";
import { runTool } from "../../../../runtime/data/tools.ts";
import { PROGRAM_PATH } from "../../overlay/command.ts";
import type { Exit } from "./answers.ts";
import type { Abilities } from "./request.ts";

const COMPLAINT_CHARACTERS = 4_000;

export interface RsyncProcess {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves when its children have ended, too. */
  readonly ended: Promise<Exit>;
  /** Whether it has read or computed since the last call. It may do so for long without a word. */
  readonly hasWorked: () => boolean;
  readonly kill: () => Promise<Exit>;
}

export async function ownAbilities(signal: AbortSignal): Promise<Abilities> {
  const about = await runTool(["rsync", "--version"], signal);
  return { negotiates: about.includes("Checksum list:"), hasZstd: /\bzstd\b/u.test(about) };
}

/** Starts one end of a transfer. It is killed when `signal` aborts. */
export async function startRsync(
  [program, ...words]: Command,
  signal: AbortSignal,
): Promise<RsyncProcess> {
  signal.throwIfAborted();
  const child = spawnTied(program, words, { cwd: "/", env: { PATH: PROGRAM_PATH, LC_ALL: "C" } });
  await once(child, "spawn");
  let [complaint, usage] = ["", ""];
  // The exit code says why a pipe has broken.
  for (const pipe of child.stdio) pipe?.on("error", () => undefined);
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    complaint = (complaint + text).slice(-COMPLAINT_CHARACTERS);
  });
  const kill = (): Promise<Exit> => {
    child.kill("SIGKILL");
    for (const pipe of [child.stdout, child.stdio[4]]) pipe?.destroy();
    return ended;
  };
  const listener = addAbortListener(signal, () => void kill());
  const ended = once(child, "close").then((): Exit => {
    listener[Symbol.dispose]();
    return { code: child.exitCode, complaint };
  });
  const hasWorked = (): boolean => {
    const before = usage;
    const cpuTimes = readFileText(`/proc/${child.pid}/stat`)?.split(" ").slice(13, 15);
    usage = `${cpuTimes?.join()} ${readFileText(`/proc/${child.pid}/io`)}`;
    return usage !== before;
  };
  return { child, ended, hasWorked, kill };
}
