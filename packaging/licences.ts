import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";

const manifestSchema = z.object({
  name: z.string(),
  version: z.string(),
  license: z.string().optional(),
});

/**
 * The licences and notices of the libraries that these source files belong to. Throws if a library
 * says nothing about its licence.
 */
export function licenceText(files: readonly string[]): string {
  const folders = files.flatMap(
    (file) => /^.*\/node_modules\/(@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? [],
  );
  const sections = new Set([...new Set(folders)].map(sectionOf));
  return ["orch contains these libraries.\n", ...[...sections].toSorted()].join("\n");
}

function sectionOf(folder: string): string {
  const read = (file: string): string => readFileSync(join(folder, file), "utf8").trim();
  const { name, version, license } = manifestSchema.parse(JSON.parse(read("package.json")));
  const texts = readdirSync(folder)
    .filter((file) => /^(licen[cs]e|copying|notice)/i.test(file))
    .map(read);
  if (license === undefined && texts.length === 0) throw new Error(`${folder} has no licence`);
  const title = license === undefined ? `${name} ${version}` : `${name} ${version} (${license})`;
  return `${[`==== ${title}`, ...texts].join("\n\n")}\n`;
}
