import { spawn, type SpawnOptions } from "node:child_process";
import { addAbortListener, once } from "node:events";
import { codeOf, messageOf } from "../lib/errors.ts";
import { sendSignal } from "./signals.ts";
import { spawnTied } from "./tied.ts";

export const MAX_OUTPUT_CHARACTERS: number = 2 ** 28;

export interface RunOptions extends Pick<SpawnOptions, "cwd" | "env" | "shell" | "detached"> {
  /** The program is killed after this time. If it is `detached`, so are its children. */
  readonly limitMs?: number;
  /** The program is killed in the same way when this aborts. */
  readonly signal?: AbortSignal;
  /** Starts the program with `spawnTied`. */
  readonly isTied?: boolean;
  readonly input?: string | undefined;
}

export interface Outcome {
  readonly stdout: string;
  /** If the program did not start, this says why. */
  readonly stderr: string;
  /** The exit code, the signal, or a system code such as `ENOENT`. Only 0 is a success. */
  readonly end: number | string;
  readonly isLate: boolean;
}

/** Runs a program to its end, and collects its output. Never throws. */
export async function runProgram(
  program: string,
  words: readonly string[],
  { limitMs, input, signal, isTied = false, ...options }: RunOptions = {},
): Promise<Outcome> {
  const seen = { stdout: "", stderr: "", isLate: false };
  let timer: NodeJS.Timeout | undefined;
  let listener: Disposable | undefined;
  try {
    const child = isTied ? spawnTied(program, words, options) : spawn(program, words, options);
    await once(child, "spawn");
    const kill = (isLate: boolean): void => {
      seen.isLate = child.kill("SIGKILL") && isLate;
      if (options.detached === true && child.pid !== undefined) sendSignal(-child.pid, "SIGKILL");
      // A child of the program may keep the pipes open.
      if (!isTied) for (const pipe of [child.stdout, child.stderr]) pipe.destroy();
    };
    if (limitMs !== undefined) timer = setTimeout(kill, limitMs, true);
    if (signal !== undefined) listener = addAbortListener(signal, () => kill(false));
    for (const name of ["stdout", "stderr"] as const)
      child[name].setEncoding("utf8").on("data", (text: string) => {
        seen[name] += text;
        if (seen[name].length > MAX_OUTPUT_CHARACTERS) kill(false);
      });
    // A program that ends without reading its input says why through its exit code.
    child.stdin.on("error", () => {}).end(input);
    await once(child, "close");
    return { ...seen, end: child.exitCode ?? String(child.signalCode) };
  } catch (error) {
    return { ...seen, stderr: messageOf(error), end: codeOf(error) ?? "an error" };
  } finally {
    clearTimeout(timer);
    listener?.[Symbol.dispose]();
  }
}

/** Like `runProgram`, but returns only stdout. Throws an Error if the program fails. */
export async function outputOf(
  program: string,
  words: readonly string[],
  options: RunOptions = {},
): Promise<string> {
  const { stdout, stderr, end } = await runProgram(program, words, options);
  if (end === 0) return stdout;
  throw new Error(`Command failed: ${[program, ...words].join(" ")}\n${stderr}`);
}
