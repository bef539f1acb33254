import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { join, resolve } from "node:path";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { createGunzip, createGzip } from "node:zlib";
import tar from "tar-stream";

/*
 * Takes the libraries out of the npm package, because dist/bundle contains their code already.
 * npm runs this file after `npm pack`, and prepare.sh runs it in npm's own clone of a git URL.
 * See decision 0062.
 */

function withoutLibraries(manifest: string): string {
  const { dependencies: _all, bundleDependencies: _bundled, ...rest } = JSON.parse(manifest);
  return `${JSON.stringify(rest, null, 2)}\n`;
}

/** Replaces the packed file in one step. The file also works as npm wrote it, but is larger. */
async function trimPackedFile(file: string): Promise<void> {
  const [entries, kept] = [tar.extract(), tar.pack()];
  entries.on("entry", (header, content, next) => {
    if (header.name.startsWith("package/node_modules/")) content.on("end", next).resume();
    else if (header.name !== "package/package.json") content.pipe(kept.entry(header, next));
    else text(content).then((all) => kept.entry(header, withoutLibraries(all), next), next);
  });
  entries.on("finish", () => kept.finalize());
  const partial = `${file}.partial`;
  try {
    await Promise.all([
      pipeline(fs.createReadStream(file), createGunzip(), entries),
      pipeline(kept, createGzip({ level: 9 }), fs.createWriteStream(partial)),
    ]);
    fs.renameSync(partial, file);
  } finally {
    fs.rmSync(partial, { force: true });
  }
}

/** npm does not tell its scripts where the file is. Its settings count where the user ran it. */
function packedFile(): string {
  const { INIT_CWD: cwd = ".", npm_package_name: name, npm_package_version: version } = process.env;
  const words = ["config", "get", "pack-destination"];
  const folder = execFileSync("npm", words, { cwd, encoding: "utf8" }).trim();
  return resolve(cwd, folder, `${name}-${version}.tgz`);
}

if (import.meta.main) {
  const manifest = join(import.meta.dirname, "../package.json");
  if (process.argv[2] === "--clone")
    fs.writeFileSync(manifest, withoutLibraries(fs.readFileSync(manifest, "utf8")));
  else if (process.env["npm_command"] === "pack" && process.env["npm_config_dry_run"] !== "true")
    await trimPackedFile(packedFile());
}
