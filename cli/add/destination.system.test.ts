import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { readContexts } from "../client/contexts.ts";
import { parseSshTarget } from "../ssh/target.ts";
import { remember } from "./destination.ts";

const add = (name: string): unknown => remember({ kind: "new", name }, "id", parseSshTarget("a"));

test("a known cluster does not become a new one under another name", () => {
  const home = mkdtempSync(join(tmpdir(), "orch-home-"));
  vi.stubEnv("XDG_CONFIG_HOME", home);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(home, { recursive: true });
  });
  expect([add("prod"), add("prod")]).toEqual(["prod", "prod"]);
  expect(() => add("staging")).toThrow(/cluster of the context prod/);
  expect(readContexts().current).toBe("prod");
});
