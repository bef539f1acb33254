import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { userInfo } from "node:os";
import { join } from "node:path";
import { MissingNeed } from "./need.ts";

/** What tests fetch or build only once. Delete this folder to get newer versions. */
export const CACHE = join(userInfo().homedir, ".cache/orch-test");
const FETCH_MS = 900_000;

/** A script that sets `$archive` to the address of the machine's own Debian archive. */
export const FIND_ARCHIVE = `
  . /etc/os-release
  archive=$(apt-get indextargets --no-release-info --format '$(RELEASE) $(REPO_URI)' |
    sed -n "s/^$VERSION_CODENAME //p" | head -n 1)`;

/**
 * Runs `script` once, in an empty folder. Returns the folder `bin` that the script has made. Throws
 * `MissingNeed` with the sentence `lack` if the script fails.
 */
export function cached(name: string, script: string, lack: string): string {
  const folder = join(CACHE, name);
  if (existsSync(folder)) return folder;
  mkdirSync(CACHE, { recursive: true });
  process.stderr.write(`Fetching ${name} for the tests into ${folder}\n`);
  // Another test file may have fetched it while this one waited for the lock.
  const once = `[ ! -e "$1" ] || exit 0
    rm -rf "$1.draft"; mkdir "$1.draft"; (cd "$1.draft"; ${script})
    mv "$1.draft/bin" "$1"; rm -r "$1.draft"`;
  const options = { cwd: CACHE, encoding: "utf8", timeout: FETCH_MS } as const;
  const done = spawnSync("flock", [`${name}.lock`, "sh", "-ec", once, "sh", name], options);
  if (done.status === 0) return folder;
  const reason = done.error?.message ?? done.stderr.trim().split("\n").slice(-5).join("\n");
  throw new MissingNeed(`${lack} Fetching it failed: ${reason}`);
}

const BUILDS = join(import.meta.dirname, "../../dist/tested");
const BUILD_LIFE_MS = 86_400_000;

/**
 * Returns a folder with something that is built from this checkout. `name` must change with all
 * that the result depends on. `build` fills an empty folder, unless an earlier call has done so.
 */
export function builtOnce(name: string, build: (draft: string) => void): string {
  const folder = join(BUILDS, name);
  if (existsSync(folder)) return folder;
  mkdirSync(BUILDS, { recursive: true });
  for (const old of readdirSync(BUILDS).map((each) => join(BUILDS, each))) {
    const builtMs = statSync(old, { throwIfNoEntry: false })?.mtimeMs ?? 0;
    if (Date.now() - builtMs > BUILD_LIFE_MS) rmSync(old, { recursive: true, force: true });
  }
  const draft = `${folder}.${randomUUID()}`;
  mkdirSync(draft);
  try {
    build(draft);
    renameSync(draft, folder);
  } catch (error) {
    rmSync(draft, { recursive: true, force: true });
    // Another test file may have been faster.
    if (!existsSync(folder)) throw error;
  }
  return folder;
}
