import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { lookAtPath } from "./travelling-paths.ts";

// A folder's mode may be the only protection of a key file. An empty folder may be a mount point.
test("the folders in a folder travel with their modes, also empty ones", () => {
  const root = mkdtempSync(join(tmpdir(), "orch-travel-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "private"), { mode: 0o700 });
  expect(lookAtPath(root, 1_000)).toMatchObject({
    files: [{ path: "private", mode: 0o700, data: null }],
  });
});

test("from Windows, whose modes mean nothing, all may enter folders and run files", () => {
  const [root, { platform }] = [mkdtempSync(join(tmpdir(), "orch-travel-")), process];
  onTestFinished(() => {
    Object.defineProperty(process, "platform", { value: platform });
    rmSync(root, { recursive: true });
  });
  mkdirSync(join(root, "css"), { mode: 0o700 });
  writeFileSync(join(root, "css/a.css"), "", { mode: 0o666 });
  Object.defineProperty(process, "platform", { value: "win32" });
  expect(lookAtPath(root, 1_000)).toMatchObject({
    mode: 0o755,
    files: ["css", "css/a.css"].map((path) => ({ path, mode: 0o755 })),
  });
});
