import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { readPackage } from "./package-file.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-package-"));
afterAll(() => rmSync(folder, { recursive: true }));

/** Packs the two files that name a version and an architecture. The name says neither. */
function pack(kind: "deb" | "archive", machine: number): string {
  const root = mkdtempSync(join(folder, "tree-"));
  for (const path of ["orch/dist/bundle", "orch/libexec", "DEBIAN"])
    mkdirSync(join(root, path), { recursive: true });
  writeFileSync(join(root, "orch/dist/bundle/cli.mjs"), '"release": "1.2.3",\n"id": "abc.def"');
  writeFileSync(join(root, "orch/libexec/node"), Buffer.alloc(600).fill(machine, 18, 19));
  const control = "Package: orch\nVersion: 1\nArchitecture: all\nMaintainer: a\nDescription: b\n";
  writeFileSync(join(root, "DEBIAN/control"), control);
  if (kind === "deb") execFileSync("dpkg-deb", ["-Zzstd", "--nocheck", "-b", root, `${root}.x`]);
  else execFileSync("tar", ["-czf", `${root}.x`, "-C", root, "orch"]);
  return `${root}.x`;
}

test.each([
  ["deb", 62, "amd64"],
  ["archive", 183, "arm64"],
] as const)(
  "reads a %s, and refuses it when it is damaged",
  async (kind, machine, architecture) => {
    const path = pack(kind, machine);
    expect(await readPackage(path)).toMatchObject({ kind, architecture, version: "1.2.3+abc.def" });
    const bytes = readFileSync(path);
    const changed = bytes.map((byte, at) => (at === bytes.length - 3 ? byte ^ 1 : byte));
    for (const damaged of [bytes.subarray(0, -20), changed, Buffer.alloc(0)]) {
      writeFileSync(path, damaged);
      await expect(readPackage(path)).rejects.toThrow(/is damaged, or is not an orch package/);
    }
  },
);
