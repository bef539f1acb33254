import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { BUNDLE_FOLDER, launcherFile } from "../../runtime/installation.ts";
import { writeArchive } from "./archive.ts";
import { fetchNode, ownNode } from "./node-binary.ts";
import { type Architecture, type PackageFile, readPackage } from "./package-file.ts";

/** npm's package lacks some of these. */
const PARTS = [
  "bin/orch",
  "CHANGELOG.md",
  "LICENSE",
  "README.md",
  "THIRD-PARTY-LICENSES.txt",
  "docs",
  "examples",
];

/**
 * Packs the running installation as an archive for Linux on `architecture`, in the empty folder
 * `work`. A checkout is bundled first. Throws OrchError.
 */
export async function packOwnCopy(architecture: Architecture, work: string): Promise<PackageFile> {
  const root = join(launcherFile(), "../..");
  const file = join(work, "orch.tar.gz");
  const node = ownNode(architecture) ?? (await fetchNode(architecture, join(work, "node")));
  try {
    const bundler = join(root, "packaging/bundle.ts");
    const isCheckout = existsSync(bundler);
    if (isCheckout) await promisify(execFile)(process.execPath, [bundler, work]);
    const parts: Record<string, string> = {
      [`orch/${BUNDLE_FOLDER}`]: join(isCheckout ? work : root, BUNDLE_FOLDER),
      "orch/libexec/node": node.program,
    };
    if (existsSync(node.licence)) parts["orch/libexec/LICENSE"] = node.licence;
    for (const part of PARTS)
      if (existsSync(join(root, part))) parts[`orch/${part}`] = join(root, part);
    // The default level takes three times as long.
    await writeArchive(file, parts, 1);
  } catch (error) {
    const message = `Cannot pack a copy of ${root} in ${work}: ${messageOf(error).trim()}`;
    const hint = "Remove the cause, or name a package with --package.";
    throw new OrchError(fault("invalid", message, hint), error);
  }
  return readPackage(file);
}
