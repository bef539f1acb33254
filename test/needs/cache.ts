import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync } from "node:fs";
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
