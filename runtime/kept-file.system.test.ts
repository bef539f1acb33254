import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { KeptFile } from "./kept-file.ts";

test("keeps the content when the file is replaced, and when its copy is replaced too", () => {
  const original = join(mkdtempSync(join(tmpdir(), "orch-kept-test-")), "agent.mjs");
  const paths = [original];
  onTestFinished(() => paths.forEach((path) => rmSync(dirname(path), { recursive: true })));
  writeFileSync(original, "old build");
  const kept = new KeptFile(original);
  expect(kept.path()).toBe(original);
  for (const _ of ["original", "copy"]) {
    const path = kept.path();
    rmSync(path);
    writeFileSync(path, "something else");
    paths.push(kept.path());
    expect(readFileSync(kept.path(), "utf8")).toBe("old build");
    expect(kept.path()).toBe(paths.at(-1));
  }
});
