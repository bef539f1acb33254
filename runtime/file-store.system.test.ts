import { execFileSync } from "node:child_process";
import {
  chmodSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  statSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { present } from "../lib/assert.ts";
import { packFolder } from "../lib/bytes/packed-folder.ts";
import type { ServiceFile } from "../state/spec.ts";
import { FileStore } from "./file-store.ts";

const TMPFS = 0x01_02_19_94;
const file = (changes: Partial<ServiceFile> = {}): ServiceFile => ({
  kind: "config",
  external: false,
  name: "app",
  version: 1,
  isFolder: false,
  target: "/app",
  uid: 0,
  gid: 0,
  mode: 0o444,
  ...changes,
});

interface Bench {
  readonly store: FileStore;
  /** What the store has fetched. */
  readonly fetched: string[];
  readonly folder: string;
}

function bench(content: (of: ServiceFile) => string = ({ name }) => `content of ${name}`): Bench {
  const folder = mkdtempSync(join(tmpdir(), "orch-files-"));
  const fetched: string[] = [];
  const store = new FileStore(folder, (job, of) => {
    fetched.push(`${job} ${of.name} ${of.version}`);
    return Promise.resolve(Buffer.from(content(of)));
  });
  onTestFinished(() => {
    store.sweep([]);
    rmSync(folder, { recursive: true });
  });
  return { store, fetched, folder };
}

test("each version is fetched once, with its owner and mode, and shared by all tasks", async () => {
  const { store, fetched } = bench();
  const spec = { job: "shop", files: [file(), file({ name: "key", uid: 7, gid: 8, mode: 0o404 })] };
  const paths = await Promise.all([store.provide(spec), store.provide(spec), store.provide(spec)]);
  expect(new Set(paths.map((each) => each.join())).size).toBe(1);
  expect(fetched.toSorted()).toEqual(["shop app 1", "shop key 1"]);
  const [app = "", key = ""] = present(paths[0], "it has paths");
  expect(readFileSync(app, "utf8")).toBe("content of app");
  expect(statSync(app).mode & 0o7777).toBe(0o444);
  expect(statSync(key).mode & 0o7777).toBe(0o404);
  const isRoot = process.getuid?.() === 0;
  const own = { uid: process.getuid?.(), gid: process.getgid?.() };
  expect(statSync(key)).toMatchObject(isRoot ? { uid: 7, gid: 8 } : own);
});

test("secrets are only in memory, in a folder that nobody else can read", async () => {
  const { store, folder } = bench();
  const [path = ""] = await store.provide({ job: "shop", files: [file({ kind: "secret" })] });
  expect(path.startsWith(folder)).toBe(false);
  expect(statfsSync(path).type).toBe(TMPFS);
  expect(statSync(dirname(path)).mode & 0o777).toBe(0o700);
  store.sweep([]);
  expect(() => statSync(dirname(path))).toThrow("ENOENT");
});

test("a folder that another user has put there is neither used nor emptied", async () => {
  const { store, folder } = bench();
  const spec = { job: "shop", files: [file({ kind: "secret" })] };
  const [path = ""] = await store.provide(spec);
  const own = dirname(path);
  // Simulate a folder that another user has made. It would have another owner, or a mode at least
  // this open.
  chmodSync(own, 0o755);
  onTestFinished(() => rmSync(own, { recursive: true }));
  await expect(store.provide(spec)).rejects.toThrow("belongs to another user");
  new FileStore(folder, () => Promise.reject(new Error("nothing is fetched"))).sweep([]);
  expect(readFileSync(path, "utf8")).toBe("content of app");
});

test("a sweep keeps exactly the files that containers have", async () => {
  const { store, folder, fetched } = bench();
  const old = { job: "shop", files: [file()] };
  const now = { job: "shop", files: [file({ version: 2 })] };
  const [oldPath = ""] = await store.provide(old);
  const [nowPath = ""] = await store.provide(now);
  store.sweep([now]);
  expect(readdirSync(join(folder, "configs")).map((name) => join(folder, "configs", name))).toEqual(
    [nowPath],
  );
  expect(await store.provide(old)).toEqual([oldPath]);
  expect(fetched).toEqual(["shop app 1", "shop app 2", "shop app 1"]);
});

test("a folder is unpacked with the modes of its files, and nothing can leave it", async () => {
  const packed = packFolder([{ path: "bin/run", mode: 0o755, data: "aGk=" }]);
  const { store } = bench(({ name }) =>
    name === "bad" ? packed.replace("bin/run", "../run") : packed,
  );
  const folder = { isFolder: true, mode: 0o750 };
  const [path = ""] = await store.provide({ job: "shop", files: [file(folder)] });
  expect(readFileSync(join(path, "bin/run"), "utf8")).toBe("hi");
  expect(statSync(join(path, "bin/run")).mode & 0o777).toBe(0o755);
  expect(statSync(path).mode & 0o777).toBe(0o750);
  const bad = store.provide({ job: "shop", files: [file({ ...folder, name: "bad" })] });
  await expect(bad).rejects.toThrow("is not a packed folder");
});

test("if the content cannot be fetched, nothing is left, and the next attempt fetches it again", async () => {
  let isThere = false;
  const { store, folder } = bench(() => {
    if (!isThere) throw new Error("no log holder answers");
    return "late";
  });
  const spec = { job: "shop", files: [file()] };
  await expect(store.provide(spec)).rejects.toThrow("no log holder answers");
  isThere = true;
  const [path = ""] = await store.provide(spec);
  expect(path.startsWith(folder)).toBe(true);
  expect(readFileSync(path, "utf8")).toBe("late");
});

test("a node without root and with a strict umask writes and removes a read-only folder", () => {
  const { folder } = bench();
  chmodSync(folder, 0o777);
  const packed = packFolder([
    { path: "bin", mode: 0o555, data: null },
    { path: "bin/run", mode: 0o555, data: "aGk=" },
    { path: "empty", mode: 0o755, data: null },
  ]);
  const spec = { job: "shop", files: [file({ isFolder: true, mode: 0o555 })] };
  const script = `
    const { statSync } = await import("node:fs");
    const { FileStore } = await import(${JSON.stringify(join(import.meta.dirname, "file-store.ts"))});
    if (process.getuid() === 0) process.setuid(65534);
    process.umask(0o077);
    const store = new FileStore(process.argv[1], async () => Buffer.from(process.argv[2]));
    const [path] = await store.provide(${JSON.stringify(spec)});
    console.log(...["", "/bin", "/empty"].map((name) => statSync(path + name).mode.toString(8)));
    store.sweep([]);`;
  const said = execFileSync(process.execPath, [
    "--input-type=module",
    "-e",
    script,
    folder,
    packed,
  ]);
  expect(said.toString()).toBe("40555 40555 40755\n");
  expect(readdirSync(folder)).toEqual([]);
});
