import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { isIgnorableNetworkError } from "../node/network/libp2p/ignorable-errors.ts";
import { bundleProgram } from "./bundle.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-bundle-"));
afterAll(() => rmSync(folder, { recursive: true }));

test("a bundled node can still tell its own errors from those of the network libraries", async () => {
  mkdirSync(join(folder, "node_modules/libp2p"), { recursive: true });
  const failing = "() => setImmediate(function fail() { throw new Error('ü'); })";
  writeFileSync(join(folder, "node_modules/libp2p/index.js"), `export const run = ${failing};`);
  writeFileSync(
    join(folder, "own.ts"),
    `const stacks = [];
    process.on("uncaughtException", (error) => stacks.push(error.stack));
    process.on("exit", () => console.log(JSON.stringify(stacks)));
    (await import("libp2p")).run();
    (${failing})();`,
  );
  const { code } = await bundleProgram(folder, "own.ts", {});
  writeFileSync(join(folder, "own.mjs"), code);
  const output = execFileSync(process.execPath, [join(folder, "own.mjs")], { encoding: "utf8" });
  const stacks: readonly string[] = JSON.parse(output);
  expect(stacks[1]).toMatch(
    /^Error: ü\n {4}at \S*fail.* \(\.\/own\.ts in file:.*own\.mjs:\d+:\d+\)/,
  );
  const errors = stacks.map((stack) => Object.assign(new Error(), { stack }));
  expect(errors.map(isIgnorableNetworkError)).toEqual([true, false]);
});
