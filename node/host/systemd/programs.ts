import { execFile } from "node:child_process";
import { z } from "zod";

/** No step takes this long, even on a slow disk. */
const LIMIT_MS = 600_000;
const LAST_LINES = 5;

/** Runs a program and returns its output. Throws an Error with the end of its complaint. */
export function run(program: string, ...words: readonly string[]): Promise<string> {
  const env = { ...process.env, LC_ALL: "C", DEBIAN_FRONTEND: "noninteractive" };
  const options = { cwd: "/", env, timeout: LIMIT_MS, killSignal: "SIGKILL" } as const;
  return new Promise((resolve, reject) => {
    execFile(program, words, options, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout.trim());
      const said = stderr.trim().split("\n").slice(-LAST_LINES).join(" ");
      const end = `${program} ended with ${error.code ?? error.signal}`;
      reject(new Error(said === "" ? end : said, { cause: error }));
    }).stdin?.end();
  });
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
