import { appendFileSync, cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { buildId, sourceDigest } from "./installation.ts";

test("the build of a checkout depends on its source and its libraries, and on nothing else", () => {
  const checkout = join(import.meta.dirname, "..");
  const copy = mkdtempSync(join(tmpdir(), "orch-build-"));
  onTestFinished(() => rmSync(copy, { recursive: true }));
  for (const name of readdirSync(checkout).filter((each) => !/^(\.|dist|node_modules)/.test(each)))
    cpSync(join(checkout, name), join(copy, name), { recursive: true });
  expect(buildId()).toBe(`src.${sourceDigest(copy)}`);
  const isChangedBy = (path: string): boolean => {
    const before = sourceDigest(copy);
    appendFileSync(join(copy, path), "\n");
    return sourceDigest(copy) !== before;
  };
  const source = ["node/features/overlay/agent/main.ts", "lib/new.ts", "package-lock.json"];
  expect([...source, "README.md", "lib/new.test.ts"].filter(isChangedBy)).toEqual(source);
});
