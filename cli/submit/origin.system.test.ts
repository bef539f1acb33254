import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { fileOrigin } from "./origin.ts";

let folder = "";

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-origin-"));
  vi.stubEnv("XDG_STATE_HOME", join(folder, "state"));
  mkdirSync(join(folder, "x/deploy"), { recursive: true });
  mkdirSync(join(folder, "y/deploy"), { recursive: true });
  for (const file of ["shared.yaml", "x/deploy/compose.yaml", "x/deploy/db.yaml"])
    writeFileSync(join(folder, file), "");
});

afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true, force: true });
});

function originOf(file: string): ReturnType<typeof fileOrigin> {
  return fileOrigin(join(folder, file));
}

test("a file has the same origin through every link to its folder", () => {
  symlinkSync(join(folder, "x"), join(folder, "link"));
  const origin = originOf("x/deploy/compose.yaml");
  expect(origin?.path).toMatch(/\/x\/deploy\/compose\.yaml$/);
  expect(originOf("link/deploy/../deploy/compose.yaml")).toEqual(origin);
});

test("two files in a folder have two origins, and so have two links to one file", () => {
  symlinkSync(join(folder, "shared.yaml"), join(folder, "x/deploy/link.yaml"));
  symlinkSync(join(folder, "shared.yaml"), join(folder, "y/deploy/link.yaml"));
  const files = ["x/deploy/compose.yaml", "x/deploy/db.yaml"];
  const links = ["x/deploy/link.yaml", "y/deploy/link.yaml"];
  expect(new Set([...files, ...links].map((file) => originOf(file)?.path)).size).toBe(4);
});

test("another user or machine has another id, and leaves no drafts behind", () => {
  const origin = originOf("x/deploy/compose.yaml");
  vi.stubEnv("XDG_STATE_HOME", join(folder, "other"));
  const other = originOf("x/deploy/compose.yaml");
  expect(other).toMatchObject({ path: origin?.path, host: origin?.host });
  expect(other?.machine).not.toBe(origin?.machine);
  expect(readdirSync(join(folder, "state/orch"))).toEqual(["machine-id"]);
});

test("an empty id, as after a full disk, is replaced", () => {
  mkdirSync(join(folder, "state/orch"), { recursive: true });
  writeFileSync(join(folder, "state/orch/machine-id"), "");
  const origin = originOf("x/deploy/compose.yaml");
  expect(originOf("x/deploy/compose.yaml")).toEqual(origin);
});

test("if the id cannot be stored, no two calls have the same origin", () => {
  vi.stubEnv("XDG_STATE_HOME", "/dev/null");
  const [one, two] = [originOf("x/deploy/db.yaml"), originOf("x/deploy/db.yaml")];
  expect(one?.path).toBe(two?.path);
  expect(one?.machine).not.toBe(two?.machine);
});

test.each(["-", "/dev/stdin", "/dev/fd/63", "/proc/self/fd/0"])("%s has no origin", (file) => {
  expect(fileOrigin(file)).toBeNull();
});
