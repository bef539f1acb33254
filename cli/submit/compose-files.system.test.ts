import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { findComposeFiles, MACHINE_FILES } from "./compose-files.ts";

const folder = realpathSync(mkdtempSync(join(tmpdir(), "orch-files-")));
afterAll(() => rmSync(folder, { recursive: true }));

function create(name: string, text = ""): string {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  return path;
}

test("the Compose file of a folder or of one above it is found, with its override file", () => {
  const main = create("shop/compose.yaml");
  create("shop/docker-compose.yml");
  mkdirSync(join(folder, "shop/a/b"), { recursive: true });
  expect(findComposeFiles(join(folder, "shop/a/b"))).toEqual([main]);
  const override = create("shop/compose.override.yaml");
  expect(findComposeFiles(join(folder, "shop"))).toEqual([main, override]);
  const inner = create("shop/a/docker-compose.yaml");
  expect(findComposeFiles(join(folder, "shop/a/b"))).toEqual([inner]);
});

test("files are read up to the limit, and others say why they cannot be read", () => {
  const path = create("text", "abc");
  expect(MACHINE_FILES.read(path, 10)).toEqual({ kind: "file", bytes: Buffer.from("abc") });
  expect(MACHINE_FILES.read("/dev/zero", 10)).toEqual({ kind: "file", bytes: Buffer.alloc(11) });
  expect(MACHINE_FILES.read(folder, 10)).toEqual({
    kind: "unreadable",
    reason: "this is a folder",
  });
  expect(MACHINE_FILES.read(join(folder, "none"), 10)).toEqual({ kind: "missing" });
});
