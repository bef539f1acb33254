import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isIgnorableNetworkError } from "../node/network/libp2p/ignorable-errors.ts";
import { bundleInParts, bundleWhole } from "./program.ts";

function newFolder(): string {
  const folder = fs.mkdtempSync(join(tmpdir(), "orch-bundle-"));
  onTestFinished(() => fs.rmSync(folder, { recursive: true }));
  return folder;
}

function write(folder: string, files: Readonly<Record<string, string>>): void {
  for (const [name, text] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(folder, name)), { recursive: true });
    fs.writeFileSync(join(folder, name), text);
  }
}

/** Bundles the program `own.ts` among these files. */
async function bundle(cwd: string, files: Record<string, string>, isWhole = false): Promise<void> {
  write(cwd, files);
  const source = { cwd, input: "own.ts", name: "own", facts: {} };
  write(cwd, (await (isWhole ? bundleWhole(source) : bundleInParts(source, /own\.ts$/))).files);
}

function run(cwd: string): string {
  const env = { NODE_COMPILE_CACHE: join(cwd, "cache") };
  const { stdout, stderr } = spawnSync(process.execPath, ["own.mjs"], {
    cwd,
    env,
    encoding: "utf8",
  });
  return stdout + stderr;
}

/** A program that does `before`, and then imports a part that prints `word`. */
function late(word: string, before = ""): Record<string, string> {
  return {
    "late.ts": `export const say = () => console.log("${word}");`,
    "own.ts": `import fs from "node:fs";
      export async function main() { ${before}; (await import("./late.ts")).say(); }`,
  };
}

test.each([
  ["own.mjs", true],
  ["own.parts", false],
])("errors in %s name their source and their line", async (file, isWhole) => {
  const folder = newFolder();
  const failing = "() => setImmediate(function fail() { throw new Error('ü'); })";
  const own = `const stacks = [];
    process.on("uncaughtException", (error) => stacks.push(error.stack));
    process.on("exit", () => console.log(JSON.stringify(stacks)));
    export async function main() { (await import("libp2p")).run(); (${failing})(); }
    ${isWhole ? "await main();" : ""}`;
  const library = `export const run = ${failing};`;
  await bundle(folder, { "node_modules/libp2p/index.js": library, "own.ts": own }, isWhole);
  const lines = fs.readFileSync(join(folder, file), "utf8").split("\n");
  for (const output of [run(folder), run(folder)]) {
    const stacks: readonly string[] = JSON.parse(output);
    expect(stacks[1]).toMatch(/^Error: ü\n {4}at \S*fail.* \(\.\/own\.ts in \S*own\.\w+:\d+:\d+\)/);
    for (const stack of stacks)
      expect(lines[Number(/:(\d+):/.exec(stack)?.[1]) - 1]).toContain("throw");
    const errors = stacks.map((stack) => Object.assign(new Error(), { stack }));
    expect(errors.map(isIgnorableNetworkError)).toEqual([true, false]);
  }
});

test("a program imports its own parts after an upgrade has replaced them", async () => {
  const folder = newFolder();
  await bundle(
    folder,
    late("old", `fs.writeFileSync("new", ""); fs.renameSync("new", "own.parts")`),
  );
  expect(run(folder)).toBe("old\n");
});

test("a program refuses the parts of another build", async () => {
  const folder = newFolder();
  await bundle(folder, late("old", `fs.writeFileSync("own.parts", "// another")`));
  expect(run(folder)).toContain("own.parts belongs to another build");
});

test("compiled code is used again, but only by its own build", async () => {
  const folder = newFolder();
  const cached = (): number[] =>
    fs.globSync(join(folder, "cache/*/own.parts-*")).map((path) => fs.statSync(path).ino);
  await bundle(folder, late("old"));
  expect(run(folder)).toBe("old\n");
  const first = cached();
  expect(first).not.toEqual([]);
  expect([run(folder), cached()]).toEqual(["old\n", first]);
  await bundle(folder, late("new"));
  expect(run(folder)).toBe("new\n");
});

test("compiled code that was damaged on the disk is not used, and is replaced", async () => {
  const folder = newFolder();
  await bundle(folder, late("whole"));
  expect(run(folder)).toBe("whole\n");
  const paths = fs.globSync(join(folder, "cache/*/own.parts-*"));
  for (const path of paths) {
    const data = fs.readFileSync(path);
    fs.writeFileSync(path, data.fill("junk", data.length >> 1));
  }
  expect(run(folder)).toBe("whole\n");
  expect(paths.filter((path) => fs.readFileSync(path).includes("junk"))).toEqual([]);
});

test("a process with the same pid in another container keeps its draft of the cache", async () => {
  const folder = newFolder();
  const cache = `process.getBuiltinModule("node:module").getCompileCacheDir()`;
  const draft = `${cache} + "/own.parts-main." + process.pid`;
  await bundle(
    folder,
    late("old", `fs.writeFileSync("other", ""); fs.linkSync("other", ${draft})`),
  );
  expect(run(folder)).toBe("old\n");
  expect(fs.statSync(join(folder, "other")).size).toBe(0);
});
