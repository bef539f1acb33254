import { readFileSync } from "node:fs";
import { isBuiltin } from "node:module";
import { build } from "rolldown";
import { expect, test } from "vitest";
import { PROGRAMS } from "../runtime/installation.ts";

interface Manifest {
  readonly dependencies: Readonly<Record<string, string>>;
  readonly bundleDependencies: true | readonly string[];
}

const manifest: Manifest = JSON.parse(readFileSync("package.json", "utf8"));
const listed = Object.keys(manifest.dependencies).toSorted();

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

test("`dependencies` lists the libraries that the programs and the page import", async () => {
  const entries = [...Object.values(PROGRAMS), "packaging/loader.ts", "web/main.tsx"];
  expect(listed).toEqual(await librariesOf(entries.map((entry) => `./${entry}`)));
});

test("all of them count as bundled, so that an installation from git leaves them out", () => {
  // `npm install NAME` may replace `true` by the list.
  const { bundleDependencies } = manifest;
  expect(bundleDependencies === true ? listed : bundleDependencies.toSorted()).toEqual(listed);
});
