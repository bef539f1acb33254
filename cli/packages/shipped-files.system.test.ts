import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { shippedFiles } from "./shipped-files.ts";

test("what a user has left in an example stays off the servers", () => {
  const root = mkdtempSync(join(tmpdir(), "orch-shipped-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const own = ["README.md", "bin/orch", "docs/start/a.md", "examples/shop/app/main.py"];
  const left = [".env", ".venv/a.py", "größe.png", "x".repeat(120), "password.txt"];
  for (const path of [...own, ...left.map((name) => `examples/shop/${name}`)]) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), "");
  }
  expect(shippedFiles(root)).toEqual([...own, "examples/shop/password.txt"]);
  execFileSync("git", ["init", "--quiet"], { cwd: root });
  execFileSync("git", ["add", ...own], { cwd: root });
  expect(shippedFiles(root)).toEqual(own);
});
