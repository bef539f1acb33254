import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";

const LIMIT_MS = 30_000;
const MAX_OUTPUT_BYTES = 64 * 1024 * 1024;

/** The folders in which programs are looked for. A service manager may leave out those for root. */
export const PROGRAM_PATH = `${process.env["PATH"] ?? "/usr/bin:/bin"}:/usr/sbin:/sbin`;

/**
 * Runs a program such as `nft` without a shell, and returns its output. If it fails, throws an
 * Error with the program's own message.
 */
export function run(program: string, words: readonly string[], input = ""): Promise<string> {
  const env = { PATH: PROGRAM_PATH, LC_ALL: "C" };
  const limits = { timeout: LIMIT_MS, killSignal: "SIGKILL", maxBuffer: MAX_OUTPUT_BYTES } as const;
  return new Promise((resolve, reject) => {
    const child = execFile(program, words, { env, ...limits }, (error, output, complaint) => {
      if (error === null) return resolve(output);
      const text = (complaint.trim() || error.message).replaceAll(/\s+/g, " ").slice(0, 400);
      return reject(new Error(`${program} failed: ${text}`, { cause: error }));
    });
    // A program that ends without reading its input says why through its exit code.
    child.stdin?.on("error", () => {});
    child.stdin?.end(input);
  });
}

export function hasProgram(program: string): boolean {
  return PROGRAM_PATH.split(":").some((folder) => existsSync(join(folder, program)));
}
