import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import tar from "tar-stream";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { type FolderEntry, packEntries, unpackEntries } from "./folder-archive.ts";
import type { TarHeader } from "./tar-header.ts";

vi.mock(import("node:fs/promises"), { spy: true });

let base: string;
let into: string;

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "orch-archive-"));
  into = join(base, "into");
  mkdirSync(into);
});

afterEach(() => rmSync(base, { recursive: true, force: true }));

async function* archiveOf(headers: readonly TarHeader[]): AsyncIterable<Uint8Array> {
  const pack = tar.pack();
  for (const header of headers) pack.entry({ mode: 0o755, ...header }, "");
  pack.finalize();
  yield await buffer(pack);
}

const TOP = { name: "content", type: "directory" } as const;
const LINK = { name: "content/link", type: "symlink", linkname: "../.." } as const;

test.each<[string, readonly TarHeader[]]>([
  ["a name above the folder", [TOP, { name: "content/../../out" }]],
  ["a name beside the folder", [TOP, { name: "out" }]],
  ["a name behind a link", [TOP, LINK, { name: "content/link/out" }]],
  ["a file in the place of a link", [TOP, { ...LINK, linkname: "../../out" }, { name: LINK.name }]],
  ["a folder in the place of a link", [TOP, LINK, { ...TOP, name: LINK.name }]],
  ["a link as the folder itself", [{ ...LINK, name: "content" }]],
  ["a hard link", [TOP, { ...LINK, type: "link" }]],
  ["nothing", []],
])("an archive with %s is refused", async (_, headers) => {
  await expect(unpackEntries(archiveOf(headers), into)).rejects.toThrow(/archive|EEXIST|ENOENT/);
  expect([readdirSync(base), existsSync(join(into, "out"))]).toEqual([["into"], false]);
});

function fileEntry(size: number): FolderEntry {
  const [uid, gid] = process.getuid?.() === 0 ? [1_234_567_890, 7] : [0, 0];
  return { path: "", type: "file", mode: 0o644, uid, gid, size, linkname: null };
}

test("a single file keeps its content and its owner, and tar can read its archive", async () => {
  writeFileSync(join(base, "file"), "hello");
  const entry = fileEntry(5);
  const input = await buffer(packEntries(join(base, "file"), [entry]));
  expect(String(execFileSync("tar", ["-xO"], { input }))).toBe("hello");
  await unpackEntries(Readable.from([input]), into);
  const owner = String(execFileSync("stat", ["-c", "%u %s", join(into, "content")]));
  expect(owner).toBe(`${entry.uid || process.getuid?.()} 5\n`);
});

test.each([4, 6])("a file that no longer has %i bytes is not packed", async (size) => {
  writeFileSync(join(base, "file"), "hello");
  const packed = buffer(packEntries(join(base, "file"), [fileEntry(size)]));
  await expect(packed).rejects.toThrow("has changed meanwhile");
});

test("an archive that fails in the middle of a file ends the unpacking", async () => {
  writeFileSync(join(base, "file"), Buffer.alloc(1 << 20));
  const whole = await buffer(packEntries(join(base, "file"), [fileEntry(1 << 20)]));
  async function* damaged(): AsyncIterable<Uint8Array> {
    yield whole.subarray(0, 100_000);
    throw new Error("damaged");
  }
  await expect(unpackEntries(damaged(), into)).rejects.toThrow("damaged");
});

test("an archive that fails while a file is being opened leaves no file open", async () => {
  const pack = tar.pack();
  pack.entry(TOP);
  pack.entry({ name: "content/file" }, "x".repeat(9_000));
  pack.finalize();
  const file = await open(join(base, "file"), "w");
  const [opening, opened] = [Promise.withResolvers<void>(), Promise.withResolvers<typeof file>()];
  vi.mocked(open).mockImplementationOnce(() => (opening.resolve(), opened.promise));
  const failing = async function* () {
    yield (await buffer(pack)).subarray(0, 2_048);
    await opening.promise;
    throw new Error("the disk fails");
  };
  await expect(unpackEntries(failing(), into)).rejects.toThrow("the disk fails");
  await nextTurn();
  opened.resolve(file);
  await expect.poll(() => file.fd, { timeout: 2_000 }).toBe(-1);
});
