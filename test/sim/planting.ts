import { spawn } from "node:child_process";
import { cpSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Catch } from "./hunt.ts";
import type { Edit } from "./mutant.ts";
import type { SimOptions } from "./options.ts";

const FOLDERS = [
  "io",
  "lib",
  "conditions",
  "consensus",
  "state",
  "scheduler",
  "contract",
  "runtime",
  "node",
  "cli",
  "compose",
  "packaging",
  "web",
  "bin",
  "test",
];
/** The timeout for one search, because a planted bug may cause an endless loop. */
const HUNT_MAX_MS = 1_800_000;
/** Most objects of a simulation die young. */
const LARGE_YOUNG_GENERATION = "--max-semi-space-size=64";

export interface Found extends Catch {
  readonly seconds: number;
}

/** Returns a temporary copy of the sources with the edits, or null if one no longer fits. */
export function plant(edits: readonly Edit[]): string | null {
  if (edits.some(({ file, find }) => readFileSync(file, "utf8").split(find).length !== 2))
    return null;
  const folder = mkdtempSync(join(tmpdir(), "orch-mutant-"));
  for (const name of [...FOLDERS, "package.json", "tsconfig.json", "vitest.config.ts"])
    cpSync(name, join(folder, name), { recursive: true });
  symlinkSync(join(process.cwd(), "node_modules"), join(folder, "node_modules"));
  for (const { file, find, replace } of edits) {
    const path = join(folder, file);
    // A replacement that is a string would give `$` a special meaning, so use a function.
    writeFileSync(
      path,
      readFileSync(path, "utf8").replace(find, () => replace),
    );
  }
  return folder;
}

/** Runs the simulator in a process of its own, because a bug may hang it. */
export function hunt(folder: string, runs: readonly SimOptions[]): Promise<Found> {
  const begun = performance.now();
  return new Promise((resolve) => {
    const stdio = ["pipe", "pipe", "inherit"] as const;
    const child = spawn(process.execPath, [LARGE_YOUNG_GENERATION, "test/sim/hunt.ts"], {
      cwd: folder,
      stdio: [...stdio],
    });
    child.stdin?.end(JSON.stringify(runs));
    const overdue = setTimeout(() => child.kill("SIGKILL"), HUNT_MAX_MS);
    let output = "";
    child.stdout?.on("data", (data: Buffer) => (output += data.toString()));
    child.once("close", () => {
      clearTimeout(overdue);
      const seconds = (performance.now() - begun) / 1000;
      const ended = { seeds: null, by: "", text: "the simulator ended without a result" };
      const caught: Catch = output === "" ? ended : JSON.parse(output);
      resolve({ ...caught, seconds });
    });
  });
}
