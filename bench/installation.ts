import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { install as installInto } from "./install.ts";

/** Lays out the files of a package until this program ends, and returns its command `orch`. */
export function install(): Promise<string> {
  const root = mkdtempSync(join(tmpdir(), "orch-installed-"));
  process.on("exit", () => rmSync(root, { recursive: true, force: true }));
  return installInto(root);
}
