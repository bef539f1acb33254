import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { Command, Option } from "commander";
import { writeArchive } from "../cli/packages/archive.ts";
import type { BundleFacts } from "../cli/packages/bundle-facts.ts";
import { writeDebianPackage } from "../cli/packages/debian.ts";
import { fetchNode } from "../cli/packages/node-binary.ts";
import type { Architecture } from "../cli/packages/package-file.ts";
import { shippedFiles } from "../cli/packages/shipped-files.ts";
import { type Build, BUNDLE_FOLDER } from "../runtime/installation.ts";
import { CHECKOUT, LICENCES_FILE, writeBundle } from "./bundle.ts";

/* `npm run package` writes an archive and a Debian package for each architecture. */

const ARCHITECTURES: readonly Architecture[] = ["amd64", "arm64"];
const PACKAGE_FILE = /^orch[-_].*\.(deb|tar\.gz)$/;

/** Writes what is the same on all architectures. */
async function writeCommon(root: string): Promise<Build & BundleFacts> {
  const build = await writeBundle(root);
  fs.renameSync(join(root, BUNDLE_FOLDER, LICENCES_FILE), join(root, LICENCES_FILE));
  for (const path of shippedFiles(CHECKOUT)) fs.cpSync(join(CHECKOUT, path), join(root, path));
  return build;
}

async function writePackages(
  build: Build & BundleFacts,
  architecture: Architecture,
  work: string,
  out: string,
): Promise<void> {
  const name = `orch-${build.release}-linux-${architecture}`;
  const installation = join(work, name);
  const node = await fetchNode(architecture, join(work, `node-${architecture}`));
  fs.cpSync(join(work, "common"), installation, { recursive: true });
  fs.cpSync(node.program, join(installation, "libexec/node"));
  const licence = `\n==== Node.js\n\n${fs.readFileSync(node.licence, "utf8")}`;
  fs.appendFileSync(join(installation, LICENCES_FILE), licence);
  await writeArchive(join(out, `${name}.tar.gz`), { [name]: installation }, 6);
  await writeDebianPackage(join(out, `orch_${build.release}_${architecture}.deb`), {
    facts: build.debian,
    architecture,
    installation: Object.fromEntries(
      fs.readdirSync(installation).map((part) => [part, join(installation, part)]),
    ),
    level: 9,
  });
}

function packagesIn(folder: string): readonly string[] {
  return fs.readdirSync(folder).filter((name) => PACKAGE_FILE.test(name));
}

function writeChecksums(out: string): void {
  const lines = packagesIn(out).map((name) => {
    const content = fs.readFileSync(join(out, name));
    process.stdout.write(`${join(out, name)}  ${(content.length / 2 ** 20).toFixed(1)} MiB\n`);
    return `${createHash("sha256").update(content).digest("hex")}  ${name}\n`;
  });
  fs.writeFileSync(join(out, "SHA256SUMS"), lines.join(""));
}

const flags = new Command("npm run package --")
  .addOption(new Option("--arch <name>", "build only for this one").choices(ARCHITECTURES))
  .option("--out <folder>", "where to write the packages", join(CHECKOUT, "dist"))
  .parse()
  .opts<{ arch?: Architecture; out: string }>();

process.umask(0o022);
const out = resolve(flags.out);
const work = fs.mkdtempSync(join(tmpdir(), "orch-package-"));
try {
  const build = await writeCommon(join(work, "common"));
  fs.mkdirSync(out, { recursive: true });
  // Packages of an earlier build have the same names, and would pass for this one.
  for (const name of packagesIn(out)) fs.rmSync(join(out, name));
  for (const architecture of flags.arch === undefined ? ARCHITECTURES : [flags.arch])
    await writePackages(build, architecture, work, out);
  writeChecksums(out);
} finally {
  fs.rmSync(work, { recursive: true, force: true });
}
