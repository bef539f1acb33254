import { cpSync, mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { CHECKOUT, writeBundle } from "../packaging/bundle.ts";

/** Lays out the files of a package in a folder, and returns its command. */
export async function install(root: string): Promise<string> {
  await writeBundle(root);
  cpSync(join(CHECKOUT, "bin/orch"), join(root, "bin/orch"));
  mkdirSync(join(root, "libexec"));
  symlinkSync(process.execPath, join(root, "libexec/node"));
  return join(root, "bin/orch");
}
