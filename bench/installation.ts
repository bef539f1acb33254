import { execFile } from "node:child_process";
import { chmodSync, cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { CHECKOUT } from "../packaging/bundle.ts";

/** Lays out the files of a package until this program ends, and returns its command `orch`. */
export async function install(checkout = CHECKOUT): Promise<string> {
  const root = mkdtempSync(join(tmpdir(), "orch-installed-"));
  process.on("exit", () => rmSync(root, { recursive: true, force: true }));
  // Other users run it through ssh.
  chmodSync(root, 0o755);
  await promisify(execFile)(process.execPath, [join(checkout, "packaging/bundle.ts"), root]);
  cpSync(join(checkout, "bin/orch"), join(root, "bin/orch"));
  mkdirSync(join(root, "libexec"));
  symlinkSync(process.execPath, join(root, "libexec/node"));
  return join(root, "bin/orch");
}
