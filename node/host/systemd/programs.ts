import { z } from "zod";
import { runProgram } from "../../../io/programs.ts";

/** No step takes this long, even on a slow disk. */
const LIMIT_MS = 600_000;
const LAST_LINES = 5;

/** Runs a program and returns its output. Throws an Error with the end of its complaint. */
export async function run(program: string, ...words: readonly string[]): Promise<string> {
  const env = { ...process.env, LC_ALL: "C", DEBIAN_FRONTEND: "noninteractive" };
  const options = { cwd: "/", env, limitMs: LIMIT_MS };
  const { stdout, stderr, end } = await runProgram(program, words, options);
  if (end === 0) return stdout.trim();
  const said = stderr.trim().split("\n").slice(-LAST_LINES).join(" ");
  throw new Error(said || `${program} ended with ${end}`);
}

/** Like `run`. The script gets the words as `$1` and so on. */
export function runScript(script: string, ...words: readonly string[]): Promise<string> {
  return run("sh", "-c", script, "sh", ...words);
}

const printedSchema = z.object({
  version: z.string(),
  build: z.string(),
  featureLevel: z.int(),
  dataFormat: z.int(),
});

export interface BuildFacts {
  /** The release and the build, as `orchVersion` writes them. */
  readonly version: string;
  readonly featureLevel: number;
  readonly dataFormat: number;
}

/** Asks a command `orch` what it is. Throws an Error if it does not run on this machine. */
export async function buildOf(launcher: string): Promise<BuildFacts> {
  const printed = printedSchema.parse(JSON.parse(await run(launcher, "version", "--json")));
  return { ...printed, version: `${printed.version}+${printed.build}` };
}
