import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { Manifest } from "../../../contract/artifacts.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { packEntries } from "../../../runtime/folder-archive.ts";
import { Folders } from "./folders.ts";

const NAME = "a".repeat(64);
const FOLDER = { source: "./site", target: "/site", content: `sha256:${NAME}` };
const WAITER = { progress: () => undefined, isWanted: () => true };
const MANIFEST: Manifest = {
  kind: "folder",
  name: "./site",
  key: FOLDER.content,
  architecture: null,
  createdMs: null,
  blobs: [{ hash: FOLDER.content, bytes: 2_048, storedBytes: 100 }],
  origin: "job",
  addedAtMs: 0,
};

let base: string;
let folders: Folders;
let world: { fetches: number; fault: "none" | "unheld" | "full" | "damaged"; isUsed: boolean };

async function* archive(): AsyncIterable<Uint8Array> {
  const file = { path: "", type: "file", mode: 0o644, uid: 0, gid: 0, linkname: null } as const;
  yield* packEntries(join(base, "file"), [{ ...file, size: 5 }]);
  if (world.fault === "damaged") throw new Error("its content has another hash");
}

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "orch-folders-"));
  mkdirSync(join(base, "folders"));
  writeFileSync(join(base, "file"), "hello");
  world = { fetches: 0, fault: "none", isUsed: true };
  folders = new Folders({
    folder: join(base, "folders"),
    artifacts: {
      find: async () => ({
        held: world.fault === "unheld" ? [] : [{ manifest: MANIFEST, nodes: [] }],
        blobs: [],
      }),
      withFile: (_key, _signal, _onBytes, use) => {
        world.fetches++;
        return use(archive());
      },
      room: {
        require: async () => {
          if (world.fault === "full")
            throw new OrchError(fault("too-large", "The disk is full", ""));
        },
      },
    },
    keeper: { provide: async () => ({ isComing: false, message: "" }) },
    containers: () => (world.isUsed ? [{ folders: [FOLDER], volumes: [] }] : []),
    knowsTasks: () => true,
    log: () => undefined,
  });
});

afterEach(() => rmSync(base, { recursive: true, force: true }));

function names(): readonly string[] {
  return readdirSync(join(base, "folders"));
}

test("tasks share one fetch, and the folder stays as long as one of them needs it", async () => {
  const [path] = await Promise.all([
    folders.provide(FOLDER, WAITER),
    folders.provide(FOLDER, WAITER),
  ]);
  mkdirSync(join(base, "folders", `${NAME}.left-by-a-crash`));
  await folders.sweep();
  expect(await folders.provide(FOLDER, WAITER)).toBe(path);
  expect([readFileSync(path, "utf8"), world.fetches, names()]).toEqual(["hello", 1, [NAME]]);
  world.isUsed = false;
  await folders.sweep();
  expect(names()).toEqual([]);
});

test.each([
  ["unheld", "`orch run` must send it again"],
  ["full", "The disk is full"],
  ["damaged", "another hash"],
] as const)("the fault %s leaves nothing behind, and a later attempt works", async (kind, text) => {
  world.fault = kind;
  await expect(folders.provide(FOLDER, WAITER)).rejects.toMatchObject({
    fault: { code: "engine-unavailable", message: expect.stringContaining(text) },
  });
  expect(names()).toEqual([]);
  world.fault = "none";
  expect(readFileSync(await folders.provide(FOLDER, WAITER), "utf8")).toBe("hello");
});
