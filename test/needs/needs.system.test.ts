import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { need } from "./need.ts";
import { pathOf } from "./programs.ts";
import { countsOf, describeFailure, describeLeftOut, type Tally, TALLY_FILE } from "./tally.ts";

/** Runs vitest on small test files, with a PATH that has only the programs of each test. */

const here = import.meta.dirname;
const MODULES = join(here, "../../node_modules");
const CONFIG = `import { tallyReporter } from "${here}/tally.ts";
  export default { test: { runner: "${here}/runner.ts", reporters: [tallyReporter] } };`;
const IMPORTS = `import { afterAll, beforeAll, describe, test } from "vitest";
  import { need } from "${here}/need.ts";`;
const NEEDY = {
  "file.test.ts": `need("jq"); test("a", () => {});`,
  "hook.test.ts": `let made;
    beforeAll(() => { need("jq"); made = []; });
    afterAll(() => made.pop());
    test("a", () => {});
    describe("group", () => test("b", () => {}));`,
  "some.test.ts": `test("a", () => need("jq"));
    describe("group", () => { beforeAll(() => need("jq")); test("b", () => {}); });
    test("c", () => {});`,
};

let folder = "";

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-needs-"));
  mkdirSync(join(folder, "bin"));
  symlinkSync(MODULES, join(folder, "node_modules"));
  writeFileSync(join(folder, "vitest.config.mjs"), CONFIG);
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function vitest(
  files: Readonly<Record<string, string>>,
  variables: Readonly<Record<string, string>> = {},
): { status: number | null; stderr: string; tally: Tally } {
  for (const [name, code] of Object.entries(files))
    writeFileSync(join(folder, name), `${IMPORTS}\n${code}`);
  const file = join(folder, "tally.json");
  const env = { PATH: join(folder, "bin"), [TALLY_FILE]: file, ...variables };
  const words = [join(MODULES, "vitest/vitest.mjs"), "run", "--configLoader=native"];
  const options = { cwd: folder, env, encoding: "utf8" } as const;
  const { status, stderr } = spawnSync(process.execPath, words, options);
  return { status, stderr, tally: JSON.parse(readFileSync(file, "utf8")) };
}

test("a missing need leaves out its test, group or file, and the list says how to get it", () => {
  const { status, tally } = vitest(NEEDY);
  expect([status, countsOf(tally)]).toEqual([0, "1 passed, 0 failed, 5 skipped"]);
  expect(describeLeftOut(tally).trim().split("\n")).toEqual([
    "Left out: Needs jq. On Debian, install the package jq.",
    "  file.test.ts: 1 skipped",
    "  hook.test.ts: 2 skipped",
    "  some.test.ts: 2 skipped",
  ]);
});

test("in CI a missing need is a failure", () => {
  const { status, tally } = vitest(NEEDY, { CI: "true" });
  expect([status, countsOf(tally)]).toEqual([1, "1 passed, 4 failed"]);
});

test("other errors stay failures, and a skip without a need counts as one", () => {
  const { tally } = vitest({
    "a.test.ts": `test("needy", () => need("jq"));
      test("wrong", ({ onTestFinished }) => { onTestFinished(() => need("jq")); throw new Error("oh"); });
      test("quiet", ({ skip }) => skip());`,
  });
  expect(tally.failed.map((failed) => describeFailure(failed))).toEqual([
    "Failed: a.test.ts > wrong\n  at a.test.ts:4\n  oh",
    "Failed: a.test.ts > quiet (did not run)",
  ]);
});

test("root names a missing package and installs it", () => {
  need("root");
  for (const name of ["sh", "flock"])
    symlinkSync(present(pathOf(name), `${name} is installed`), join(folder, "bin", name));
  const apt = `#!/bin/sh\ncase "$*" in "install "*" xz-utils") : >"$PATH/xz" ;; esac`;
  writeFileSync(join(folder, "bin/apt-get"), apt, { mode: 0o755 });
  const { stderr, tally } = vitest({ "a.test.ts": `test("a", () => need("xz"));` });
  expect(stderr).toContain("Installing Debian packages for the tests: xz-utils\n");
  expect(countsOf(tally)).toBe("1 passed, 0 failed");
});
