import { runProgram } from "../../io/programs.ts";
import { destinationArguments, type SshTarget } from "./target.ts";

/** What the user's ssh configuration says about one machine. */
export interface SshSettings {
  /** One line for each setting, with its name in lower case. */
  readonly text: string;
  /** The files that ssh has read. */
  readonly files: readonly string[];
}

/** A `Match exec` in the configuration may run any program. */
const LIMIT_MS = 15_000;

/**
 * Asks `ssh -G`, which does not connect. `file` replaces the user's configuration. The text is
 * empty if ssh fails, and then the login will say why.
 */
export async function readSettings(target: SshTarget, file?: string): Promise<SshSettings> {
  const words = ["-Gv", ...(file === undefined ? [] : ["-F", file])];
  const { stdout, stderr } = await runProgram("ssh", [...words, ...destinationArguments(target)], {
    limitMs: LIMIT_MS,
  });
  const files = stderr.match(/(?<=^debug1: Reading configuration data ).+/gm) ?? [];
  return { text: stdout, files: [...new Set(files)] };
}
