import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { installedOrch } from "../fixtures/installed.ts";
import { MissingNeed, need } from "../needs/need.ts";
import { docker29Client, newestDockerFolder } from "../needs/newer.ts";
import { KINDS } from "./kinds.ts";

/**
 * Tests orch with several kinds of engines. Each engine runs in its own namespaces, so that none of
 * its processes, mounts and firewall rules stay on the machine.
 */

const USAGE = `Usage, as root: npm run test:engines -- [KIND...] [--file TEST]
  KIND    ${Object.keys(KINDS).join(", ")} (default: all)
  --file  runs this test file instead of the usual ones`;
const NAMESPACES = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { file: { type: "string", multiple: true } },
});
const possible = Object.keys(KINDS);
const names = positionals.length > 0 ? positionals : possible;
if (process.getuid?.() !== 0 || !names.every((name) => possible.includes(name))) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}

if (names.includes("mixed")) {
  try {
    docker29Client();
  } catch (error) {
    // The tests that need the client are left out, and say so.
    if (!(error instanceof MissingNeed)) throw error;
  }
}

// The user of a rootless engine may not write into the checkout.
installedOrch();

for (const name of names) {
  need("networks", "iptables", "busybox", "tini");
  need(...(KINDS[name]?.needs ?? []));
  // The new namespaces have no way out, so it must be fetched now.
  if (KINDS[name]?.isNewest === true) newestDockerFolder();
  const folder = mkdtempSync(join(tmpdir(), "orch-e-"));
  const inside = [join(import.meta.dirname, "inside.ts"), name, folder, ...(values.file ?? [])];
  const words = [...NAMESPACES, "tini", "--", process.execPath, ...inside];
  const { status } = spawnSync("unshare", words, { stdio: "inherit" });
  rmSync(folder, { recursive: true, force: true });
  process.stdout.write(`${name}: ${status === 0 ? "passed" : "failed"}\n`);
  if (status !== 0) process.exitCode = 1;
}
