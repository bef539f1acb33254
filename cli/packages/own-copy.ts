import { execFile } from "node:child_process";
import { existsSync, mkdirSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { BUNDLE_FOLDER, launcherFile } from "../../runtime/installation.ts";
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

/** Where a copy of this installation runs. Null if that is no machine that can be a node. */
export function ownArchitecture(): Architecture | null {
  if (process.platform !== "linux") return null;
  return process.arch === "x64" ? "amd64" : process.arch === "arm64" ? "arm64" : null;
}

/**
 * Packs the running installation and its Node.js as an archive, in the empty folder `work`. A
 * checkout is bundled first. Throws OrchError.
 */
export async function packOwnCopy(work: string): Promise<PackageFile> {
  const root = join(launcherFile(), "../..");
  const [tree, file] = [join(work, "orch"), join(work, "orch.tar.gz")];
  const link = (from: string, path: string): void => {
    mkdirSync(dirname(join(tree, path)), { recursive: true });
    if (existsSync(from)) symlinkSync(from, join(tree, path));
  };
  const run = promisify(execFile);
  try {
    for (const part of PARTS) link(join(root, part), part);
    link(process.execPath, "libexec/node");
    if (!existsSync(join(root, "libexec")))
      link(join(process.execPath, "../../LICENSE"), "libexec/LICENSE");
    const bundler = join(root, "packaging/bundle.ts");
    if (existsSync(bundler)) await run(process.execPath, [bundler, tree]);
    else link(join(root, BUNDLE_FOLDER), BUNDLE_FOLDER);
    // The files of a checkout may be private. The default level takes three times as long.
    const flags = ["--dereference", "--hard-dereference", "--mode=u=rwX,go=rX", "-I", "gzip -1"];
    await run("tar", [...flags, "-cf", file, "-C", work, "orch"]);
  } catch (error) {
    const message = `Cannot pack a copy of ${root} in ${work}: ${messageOf(error).trim()}`;
    const hint = "Remove the cause, or name a package with --package.";
    throw new OrchError(fault("invalid", message, hint), error);
  }
  return readPackage(file);
}
