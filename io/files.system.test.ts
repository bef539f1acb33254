import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { need } from "../test/needs/need.ts";
import {
  fileKind,
  readFileText,
  readJsonFile,
  replaceFile,
  replaceFileNow,
  replaceFileWith,
} from "./files.ts";
import { runProgram } from "./programs.ts";

let folder: string;
let path: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-files-"));
  path = join(folder, "file");
  return () => rmSync(folder, { recursive: true });
});

describe.each(Object.entries({ replaceFile, replaceFileNow }))("%s", (name, replace) => {
  test("sets the mode, and does not write through a link that stands in the draft's place", async () => {
    writeFileSync(path, "old", { mode: 0o644 });
    symlinkSync(join(folder, "other"), `${path}.tmp`);
    await replace(path, "new");
    expect([readFileSync(path, "utf8"), statSync(path).mode & 0o777]).toEqual(["new", 0o600]);
    expect(readdirSync(folder)).toEqual(["file"]);
    await replace(path, "new", { mode: 0o400 });
    expect(statSync(path).mode & 0o777).toBe(0o400);
  });

  test("leaves no draft after a failure", async () => {
    mkdirSync(path);
    await expect(async () => replace(path, "new", { isShared: true })).rejects.toThrow("EISDIR");
    expect(readdirSync(folder)).toEqual(["file"]);
  });

  test.each([
    [{ sync: "nothing" }, ["rename"]],
    [{}, ["fsync", "rename"]],
    [{ sync: "folder" }, ["fsync", "rename", "fsync"]],
  ])("with %j calls %j", async (options, calls) => {
    need("strace");
    const code = `import { ${name} } from ${JSON.stringify(join(import.meta.dirname, "files.ts"))};
      await ${name}(...${JSON.stringify([path, "new", options])});`;
    const words = ["-f", "-e", "trace=/^(fsync|rename)", process.execPath, "-e", code];
    const { stderr } = await runProgram("strace", words, { env: { PATH: process.env["PATH"] } });
    expect(stderr.match(/\b(fsync|rename)(?=\w*\()/g)).toEqual(calls);
  });
});

test("the old content stays if the new one breaks off", async () => {
  writeFileSync(path, "old");
  const replaced = replaceFileWith(
    path,
    async (file) => {
      await file.write("half");
      throw new Error("cut");
    },
    {},
  );
  await expect(replaced).rejects.toThrow("cut");
  expect([readFileSync(path, "utf8"), readdirSync(folder)]).toEqual(["old", ["file"]]);
});

test("a file that is missing or damaged reads as null", () => {
  expect([readFileText(path), fileKind(path), fileKind(folder)]).toEqual([null, null, "folder"]);
  const values = ["{", "[]", "7"].map((text) => {
    writeFileSync(path, text);
    return readJsonFile(path, z.number());
  });
  expect(values).toEqual([null, null, 7]);
  expect([readFileText(path), fileKind(path)]).toEqual(["7", "file"]);
});
