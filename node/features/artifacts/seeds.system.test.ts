import { spawnSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { TOP } from "../../../runtime/folder-archive.ts";
import { fillOnce } from "./seeds.ts";

let home: string;
let path: string;

beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "orch-seeds-"));
  path = join(home, "data");
});

afterEach(() => rmSync(home, { recursive: true, force: true }));

async function folder(into: string): Promise<void> {
  mkdirSync(join(into, TOP));
  writeFileSync(join(into, TOP, "page"), "first");
}

test("a folder that its task has emptied stays empty", async () => {
  await fillOnce(path, home, folder);
  rmSync(join(path, "page"));
  await fillOnce(path, home, folder);
  expect(readdirSync(path)).toEqual([]);
});

test("a file that appears meanwhile is kept", async () => {
  await fillOnce(path, home, async (into) => {
    writeFileSync(join(into, TOP), "first");
    writeFileSync(path, "written");
  });
  expect([readFileSync(path, "utf8"), readdirSync(home)]).toEqual(["written", ["data"]]);
});

test("a full disk leaves nothing behind", async () => {
  const full = (into: string): Promise<void> =>
    folder(into).then(() => Promise.reject(new Error(`no space for ${path}`)));
  await expect(fillOnce(path, home, full)).rejects.toThrow("no space");
  expect(readdirSync(home)).toEqual([]);
});

test("after kill -9 there is no half copy, and the next attempt tidies up", async () => {
  const script = `const { fillOnce } = await import(${JSON.stringify(join(import.meta.dirname, "seeds.ts"))});
    const { mkdirSync } = await import("node:fs");
    await fillOnce(process.argv[1], process.argv[2], async (into) => {
      mkdirSync(into + "/${TOP}");
      process.kill(process.pid, "SIGKILL");
    });`;
  const { signal } = spawnSync(process.execPath, ["--input-type=module", "-e", script, path, home]);
  expect([signal, readdirSync(home)]).toEqual(["SIGKILL", [expect.stringMatching(/^\.orch-/)]]);
  await fillOnce(path, home, folder);
  expect([readdirSync(home), readdirSync(path)]).toEqual([["data"], ["page"]]);
});

test("nothing is written through a link that a task has left", async () => {
  mkdirSync(join(home, "other"));
  symlinkSync("other", path);
  await expect(fillOnce(join(path, "inner"), home, folder)).rejects.toThrow("symbolic link");
  expect(readdirSync(join(home, "other"))).toEqual([]);
});
