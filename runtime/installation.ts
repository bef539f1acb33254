import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { assert } from "../lib/assert.ts";

/** The programs that orch consists of, with their source files. */
export const PROGRAMS = {
  cli: "cli/main.ts",
  node: "node/main.ts",
  agent: "node/overlay/agent/main.ts",
  relay: "node/socket-relay/main.ts",
  watchdog: "runtime/lease-watchdog/main.ts",
} as const;

export type Program = keyof typeof PROGRAMS;

const SOURCE_FOLDERS = [
  "cli",
  "compose",
  "consensus",
  "lib",
  "node",
  "runtime",
  "scheduler",
  "state",
];
const ROOT = join(import.meta.dirname, "..");

/** The file that Node.js runs for a program of this installation. */
export function programFile(program: Program): string {
  return join(ROOT, PROGRAMS[program]);
}

/** The command `orch` of this installation, as an absolute path. */
export function launcherFile(): string {
  return join(ROOT, "bin/orch");
}

/** The number of the release, such as `0.2.0`. */
export function releaseNumber(): string {
  const { version }: { version?: unknown } = JSON.parse(
    readFileSync(join(ROOT, "package.json"), "utf8"),
  );
  assert(typeof version === "string", "a package has a version");
  return version;
}

let checkoutId: string | undefined;

/**
 * A short text that differs between builds of orch, and is the same for all programs of one. It
 * does not change while a process runs.
 */
export function buildId(): string {
  checkoutId ??= `src.${sourceDigest(ROOT)}`;
  return checkoutId;
}

/** A short hash of the product's source in the checkout `root`, and of its list of libraries. */
export function sourceDigest(root: string): string {
  const lists = readdirSync(root).filter((name) => /^package(-lock)?\.json$/.test(name));
  const sources = SOURCE_FOLDERS.flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
      .filter((path) => path.endsWith(".ts") && !path.endsWith(".test.ts"))
      .map((path) => `${folder}/${path}`),
  );
  const hash = createHash("sha256");
  for (const path of [...lists, ...sources].toSorted())
    hash.update(`\0${path}\0`).update(readFileSync(`${root}/${path}`));
  return hash.digest("hex").slice(0, 7);
}
