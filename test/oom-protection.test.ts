import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const ROOT = join(import.meta.dirname, "..");

/** These start the node's daemons and small tools. Work on users' data must not be among them. */
const PROTECTED = [
  "io/programs.ts",
  "node/features/overlay/kernel-watch.ts",
  "node/machine/detach.ts",
  "runtime/daemon/launch.ts",
  "runtime/docker/inner-port.ts",
  "runtime/docker/status/recorder.ts",
];

test("only chosen children inherit the node's OOM score", () => {
  const inheriting = globSync("{io,node,runtime}/**/*.ts", { cwd: ROOT }).filter((file) => {
    const code = file.endsWith(".test.ts") ? "" : readFileSync(join(ROOT, file), "utf8");
    return /\bspawn\(/.test(code) && !code.includes("unprotected(");
  });
  expect(inheriting.toSorted()).toEqual(PROTECTED);
});
