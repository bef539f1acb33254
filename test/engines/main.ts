import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { need } from "../needs/need.ts";
import { KINDS } from "./kinds.ts";

/**
 * Tests orch with several kinds of engines. Each engine runs in its own namespaces, so that none of
 * its processes, mounts and firewall rules stay on the machine.
 */

const USAGE = `Usage, as root: npm run test:engines -- [KIND...] [--newer FOLDERS] [--file TEST]
  KIND     ${Object.keys(KINDS).join(", ")} (default: all, but upgrade only with --newer)
  --newer  folders with the programs of another version, written as in PATH
  --file   runs this test file instead of the usual ones`;
const NAMESPACES = ["--net", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child"];

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { newer: { type: "string", default: "" }, file: { type: "string", multiple: true } },
});
const possible = Object.keys(KINDS).filter((name) => name !== "upgrade" || values.newer !== "");
const names = positionals.length > 0 ? positionals : possible;
if (process.getuid?.() !== 0 || !names.every((name) => possible.includes(name))) {
  process.stderr.write(`${USAGE}\n`);
  process.exit(2);
}

for (const name of names) {
  need("networks", "iptables", "busybox", "tini", "docker-registry");
  need(...(KINDS[name]?.needs ?? []));
  const folder = mkdtempSync(join(tmpdir(), "orch-e-"));
  const inside = [join(import.meta.dirname, "inside.ts"), name, folder, ...(values.file ?? [])];
  const words = [...NAMESPACES, "tini", "--", process.execPath, ...inside];
  const env = { ...process.env, NEWER_PATH: values.newer };
  const { status } = spawnSync("unshare", words, { stdio: "inherit", env });
  rmSync(folder, { recursive: true, force: true });
  process.stdout.write(`${name}: ${status === 0 ? "passed" : "failed"}\n`);
  if (status !== 0) process.exitCode = 1;
}
