import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { randomUUID } from "node:crypto";
import { addAbortListener, once } from "node:events";
import { assert } from "../lib/assert.ts";
import { codeOf, messageOf } from "../lib/errors.ts";
import { shellWord } from "../lib/shell.ts";
import { MAX_OUTPUT_CHARACTERS, type Outcome } from "./programs.ts";
import { spawnTied } from "./tied.ts";

/*
 * To start a program, Node.js copies its page tables while its main thread waits. That takes longer
 * than a small program runs. So a shell starts the program, and then waits a moment for the next.
 */

const IDLE_MS = 300;

type Result = Omit<Outcome, "isLate">;

/** The shells that wait for a command, each with the timer that ends it. */
const idle = new Map<Shell, NodeJS.Timeout>();

/**
 * Runs a program in `/`, without input, and with no other variables than `env`. It ends with this
 * process, as after `spawnTied`. If it fails or `signal` aborts, its children have ended on return.
 * If it succeeds, it must leave no child, whose output the next caller might get. A program that a
 * signal has killed ends with 128 plus that signal's number. Never throws.
 */
export async function runByShell(
  command: readonly string[],
  env: NodeJS.ProcessEnv,
  signal: AbortSignal,
): Promise<Result> {
  const exports = Object.entries(env).flatMap(([name, value]) =>
    value === undefined ? [] : `export ${name}=${shellWord(value)};`,
  );
  try {
    // A shell would drop this character, and so change a path.
    assert(!command.some((word) => word.includes("\0")), "no word of a command has a NUL");
    const shell = idle.keys().next().value ?? (await Shell.start());
    clearTimeout(idle.get(shell));
    idle.delete(shell);
    using _ = addAbortListener(signal, () => shell.kill());
    const result = await shell.run([...exports, "exec", ...command.map(shellWord)].join(" "));
    if (shell.isAlive)
      idle.set(
        shell,
        setTimeout(() => shell.kill(), IDLE_MS),
      );
    return result;
  } catch (error) {
    return { stdout: "", stderr: messageOf(error), end: codeOf(error) ?? "an error" };
  }
}

/** Runs one script at a time, and ends with the first that fails. */
class Shell {
  isAlive = true;
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #ended: Promise<Outcome["end"]>;
  /** Follows the output of each script that has succeeded. No program can know it. */
  readonly #mark = randomUUID();

  static async start(): Promise<Shell> {
    const child = spawnTied("/bin/sh", [], { cwd: "/", env: {} });
    await once(child, "spawn");
    return new Shell(child);
  }

  private constructor(child: ChildProcessWithoutNullStreams) {
    this.#child = child.once("exit", () => this.kill());
    this.#ended = once(child, "close").then(() => child.exitCode ?? String(child.signalCode));
    // The exit code says why a pipe has broken.
    child.stdin.on("error", () => undefined);
  }

  async run(script: string): Promise<Result> {
    const [mark, seen] = [this.#mark, { stdout: "", stderr: "" }];
    const marks = (["stdout", "stderr"] as const).map((name) => {
      const { promise, resolve } = Promise.withResolvers<void>();
      let tail = "";
      const pipe = this.#child[name].removeAllListeners("data").setEncoding("utf8");
      pipe.on("data", (text: string) => {
        seen[name] += text;
        if (seen[name].length > MAX_OUTPUT_CHARACTERS) this.kill();
        tail = tail.slice(-mark.length) + text;
        if (!tail.includes(mark)) return;
        seen[name] = seen[name].slice(0, seen[name].lastIndexOf(mark));
        // Only a child that has outlived its program writes after the mark.
        pipe.removeAllListeners("data").on("data", () => this.kill());
        if (!tail.endsWith(mark)) this.kill();
        resolve();
      });
      return promise;
    });
    this.#child.stdin.write(`(${script}) </dev/null || exit; printf ${mark}; printf ${mark} >&2\n`);
    const end = await Promise.race([Promise.all(marks).then(() => 0), this.#ended]);
    return { ...seen, end };
  }

  kill(): void {
    this.isAlive = false;
    idle.delete(this);
    this.#child.kill("SIGKILL");
  }
}
