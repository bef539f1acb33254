import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const SCRIPT = "scripts/install-dependencies.sh";
/** Stands for npm, and makes the files that an installation leaves. */
const NPM = `#!/bin/sh
  echo "npm was called: $*"
  mkdir -p node_modules/.bin
  cd node_modules
  touch .bin/node .bin/vitest .package-lock.json
  chmod +x .bin/*`;

test("node_modules is installed only if it is missing, incomplete or outdated", () => {
  const clone = mkdtempSync(join(tmpdir(), "orch-clone-"));
  onTestFinished(() => rmSync(clone, { recursive: true }));
  cpSync(join(import.meta.dirname, "../..", SCRIPT), join(clone, SCRIPT));
  writeFileSync(join(clone, "package-lock.json"), "{}");
  writeFileSync(join(clone, "npm"), NPM, { mode: 0o755 });
  const env = { PATH: `${clone}:${process.env["PATH"]}` };
  const prepare = (): string => execFileSync(join(clone, SCRIPT), { env, encoding: "utf8" });
  const at = (path: string): string => join(clone, "node_modules", path);
  for (const damage of [
    () => rmSync(at(""), { recursive: true, force: true }),
    () => rmSync(at(".package-lock.json")),
    () => rmSync(at(".bin/node")),
    () => rmSync(at(".bin/vitest")),
    () => utimesSync(at(".package-lock.json"), 0, 0),
  ]) {
    damage();
    expect(prepare()).toContain("npm was called: ci --include=dev");
    expect(prepare()).toBe("");
  }
});
