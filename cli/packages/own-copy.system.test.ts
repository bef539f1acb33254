import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { ownCopy } from "./own-copy.ts";

const work = mkdtempSync(join(tmpdir(), "orch-own-copy-"));
afterAll(() => rmSync(work, { recursive: true }));

test(
  "packs itself for both architectures, as tar and dpkg read it",
  { timeout: 300_000 },
  async () => {
    const own = await ownCopy(work);
    const archive = await own.pack({ kind: "archive", architecture: "arm64" });
    const deb = await own.pack({ kind: "deb", architecture: "amd64" });
    expect(archive).toMatchObject({ kind: "archive", architecture: "arm64", version: own.version });
    expect(deb).toMatchObject({ kind: "deb", architecture: "amd64", version: own.version });
    for (const file of [archive, deb]) expect(file).toMatchObject({ sourceTime: own.sourceTime });
    execFileSync("tar", ["-xf", archive.path, "-C", work]);
    execFileSync("dpkg-deb", ["--extract", deb.path, join(work, "deb")]);
    const elfMachines = ["orch", "deb/usr/lib/orch"].map((root) =>
      readFileSync(join(work, root, "libexec/node")).readUInt16LE(18),
    );
    expect(elfMachines).toEqual([183, 62]);
    const launcher = process.arch === "x64" ? "deb/usr/bin/orch" : "orch/bin/orch";
    const printed = execFileSync(join(work, launcher), ["version", "--json"], { encoding: "utf8" });
    expect(JSON.parse(printed)).toMatchObject({ build: own.version.split("+")[1] });
  },
);
