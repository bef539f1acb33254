import { existsSync, mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { outputOf } from "../../io/programs.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { BUNDLE_FOLDER, launcherFile } from "../../runtime/installation.ts";
import { under, writeArchive } from "./archive.ts";
import { type BundleFacts, bundleFactsSchema, FACTS_FILE } from "./bundle-facts.ts";
import { writeDebianPackage } from "./debian.ts";
import { fetchNode, ownNode } from "./node-binary.ts";
import { type PackageFile, readPackage } from "./package-file.ts";
import { shippedFiles } from "./shipped-files.ts";

/** A copy is sent once, and the default level takes three times as long. */
const COMPRESSION_LEVEL = 1;

export type Target = Pick<PackageFile, "kind" | "architecture">;

/** The running installation, ready to be packed. */
export interface OwnCopy extends BundleFacts {
  /** Writes a package into the copy's folder. Throws OrchError. */
  pack(target: Target): Promise<PackageFile>;
}

/** `work` is an empty folder. A checkout is bundled there. Throws OrchError. */
export async function ownCopy(work: string): Promise<OwnCopy> {
  const root = join(launcherFile(), "../..");
  const refuse = (error: unknown): never => {
    const message = `Cannot pack a copy of ${root} in ${work}: ${messageOf(error).trim()}`;
    const hint = "Remove the cause, or name a package that `npm run package` has made.";
    throw new OrchError(fault("invalid", message, hint), error);
  };
  const bundler = join(root, "packaging/bundle.ts");
  const bundle = join(existsSync(bundler) ? work : root, BUNDLE_FOLDER);
  const readFacts = async (): Promise<BundleFacts> => {
    if (existsSync(bundler)) await outputOf(process.execPath, [bundler, work]);
    return bundleFactsSchema.parse(JSON.parse(readFileSync(join(bundle, FACTS_FILE), "utf8")));
  };
  const facts = await readFacts().catch(refuse);
  const pack = async ({ kind, architecture }: Target): Promise<PackageFile> => {
    const folder = mkdtempSync(join(work, "package-"));
    const node = ownNode(architecture) ?? (await fetchNode(architecture, join(folder, "node")));
    const installation: Record<string, string> = {
      [BUNDLE_FOLDER]: bundle,
      "libexec/node": node.program,
    };
    if (existsSync(node.licence)) installation["libexec/LICENSE"] = node.licence;
    for (const path of shippedFiles(root)) installation[path] = join(root, path);
    const file = join(folder, kind === "deb" ? "orch.deb" : "orch.tar.gz");
    const level = COMPRESSION_LEVEL;
    await (
      kind === "deb"
        ? writeDebianPackage(file, { facts: facts.debian, architecture, installation, level })
        : writeArchive(file, under("orch", installation), level)
    ).catch(refuse);
    return readPackage(file);
  };
  return { ...facts, pack };
}
