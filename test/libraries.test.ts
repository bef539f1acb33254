import { readFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { build } from "rolldown";
import { expect, test } from "vitest";
import { PROGRAMS } from "../runtime/installation.ts";

const manifest = JSON.parse(readFileSync("package.json", "utf8"));

/** Follows the imports as the bundler does, so an import of types does not count. */
async function librariesOf(input: readonly string[]): Promise<readonly string[]> {
  const names = new Set<string>();
  await build({
    input: [...input],
    write: false,
    logLevel: "silent",
    external: (id) => {
      const name = /^(@[^/]+\/)?\w[^/]*/.exec(id)?.[0];
      if (name !== undefined && !isBuiltin(id)) names.add(name);
      return name !== undefined || id.endsWith(".css");
    },
  });
  return [...names].toSorted();
}

test("`inlinedDependencies` lists the libraries that the programs and the page import", async () => {
  const entries = [...Object.values(PROGRAMS), "packaging/loader.ts", "web/main.tsx"];
  const imported = await librariesOf(entries.map((entry) => `./${entry}`));
  const installed = { ...manifest.devDependencies, ...manifest.dependencies };
  const versions = Object.fromEntries(imported.map((name) => [name, installed[name]]));
  expect(manifest.inlinedDependencies).toEqual(versions);
});
