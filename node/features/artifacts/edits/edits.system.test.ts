import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { closeHomes } from "../../../../runtime/private-homes.ts";
import type { Seed } from "../../../../state/tasks/seeds.ts";
import { Edits, type WithContent } from "./edits.ts";
import type { EditsAnswer, EditsAsked } from "./request.ts";

const FIRST = "mkdir sub; echo 1 >a; echo 1 >b; echo 1 >sub/c";
let base: string;
let edits: Edits;

/** Runs in the node's folder by default. */
function sh(script: string, folder = "homes/shop/data"): string {
  return execFileSync("sh", ["-ec", script], { cwd: join(base, folder), encoding: "utf8" }).trim();
}

function files(): string {
  return sh("grep -r '' . | sort | cut -c3- | xargs");
}

/** Each version is the first one after `script`. Its name is its key. */
function version(name: string, script: string, sender = "git:alice"): Seed {
  sh(`mkdir ${name}; cd ${name}; ${FIRST}; ${script}`, "sent");
  const path = join(base, "homes/shop/data");
  const edition = name === "v1" ? undefined : name;
  return { source: "./data", path, content: name, fingerprint: name, edition, sender };
}

const open: WithContent = async ({ content }, use) => {
  sh(`test -e ${content}`, "sent");
  return use(join(base, "sent", content));
};

/** `after` is the seed with which web was deployed later, and what web mounts of it. */
function start(
  seed: Seed,
  { service = "web", inner = "", earlier = [] as string[], after = [] as [Seed, string][] } = {},
) {
  const later = after.map(([{ edition = null, path }, part]) => ({
    service: "web",
    edition,
    sources: [join(path, part)],
  }));
  const source = join(seed.path, inner);
  const volumes = [{ kind: "bind", source, target: "/d", readOnly: false, shared: false } as const];
  return edits.apply({ job: "shop", service, volumes }, { ...seed, earlier, later }, open, null);
}

const users = (each: Seed): EditsAsked["after"] => [
  { name: "web", seed: each, sources: [each.path] },
  { name: "db", seed: each, sources: [`${each.path}/sub`] },
];

function check(
  seed: Seed,
  old: Seed | null,
  mode: EditsAsked["mode"] = "run",
): Promise<EditsAnswer> {
  const before = old === null ? [] : users(old);
  return edits.check({ kind: "edits", job: "shop", seed, before, after: users(seed), mode }, open);
}

let v1: Seed;

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "orch-edits-"));
  sh("mkdir -p sent outside homes/shop/data", "");
  sh(FIRST);
  v1 = version("v1", ":");
  edits = new Edits(join(base, "homes"), () => []);
});

afterEach(() => rmSync(base, { recursive: true, force: true }));

test("added, edited and deleted files arrive in a path without a record, beside a task's", async () => {
  sh("echo own >upload; echo own >sub/c; chmod 600 a");
  const v2 = version("v2", "echo 2 >a; chmod u+x a; rm b; mkdir new; echo 2 >new/d");
  expect(await check(v2, v1)).toEqual({ changed: ["web"], conflict: null });
  expect(files()).toBe("a:1 b:1 sub/c:own upload:own");
  await start(v2);
  expect(files()).toBe("a:2 new/d:2 sub/c:own upload:own");
  expect(sh("stat -c %a a")).toBe("700");
});

test("a file counts as edited until a task writes it", async () => {
  const v2 = version("v2", "echo 2 >a; rm b; echo 2 >d");
  await check(v2, v1);
  await start(v2);
  sh("chmod 600 a; echo own >d; echo own >sub/c");
  const answers = ["a", "b", "d", "sub/c"].map((name) => edits.isEdited(join(v2.path, name)));
  expect(await Promise.all(answers)).toEqual([true, true, false, false]);
});

test.each([
  ["edited", "echo own >a", "echo 2 >a"],
  ["deleted", "rm a", "echo 2 >a"],
  ["edited, and the sender has deleted,", "echo own >a", "rm a"],
  ["added", "echo own >d", "echo 2 >d"],
  ["replaced by a pipe", "rm a; mkfifo a", "echo 2 >a"],
])("a file that a task has %s keeps all edits out", async (_, task, sender) => {
  await start(v1);
  sh(task);
  const [v2, before] = [version("v2", `${sender}; echo 2 >b`), files()];
  expect((await check(v2, v1)).conflict).toMatch(/its own version of [ad],/);
  await expect(start(v2)).rejects.toThrow("its own version");
  expect(files()).toBe(before);
});

test("--overwrite keeps the task's version aside, and counts only for its edit", async () => {
  sh("echo own >a");
  const v2 = version("v2", "echo 2 >a");
  await check(v2, v1, "overwrite");
  await start(v2);
  expect([sh("cat a"), sh("cat .orch-sent/replaced/shop/*/data/a", "homes")]).toEqual(["2", "own"]);
  sh("echo own >a");
  await expect(start(version("v3", "echo 3 >a"))).rejects.toThrow("its own version");
});

test.each([
  ["a folder", "rm -r sub; ln -s ../../../outside sub"],
  ["a file", "rm sub/c; ln -s ../../../../outside/c sub/c"],
])("nothing is written through a link in the place of %s", async (_, task) => {
  await start(v1);
  sh(`echo 1 >../../../outside/c; ${task}`);
  const v2 = version("v2", "echo 2 >sub/c; echo 2 >sub/d");
  await expect(start(v2)).rejects.toThrow("its own version");
  await check(v2, v1, "overwrite");
  await start(v2);
  expect(files()).toBe("a:1 b:1 sub/c:2 sub/d:2");
  expect(sh("grep -r '' .", "outside")).toBe("./c:1");
});

test("a path that is a link itself gets no edits, not even with --overwrite", async () => {
  sh("rm -r data; ln -s ../../outside data", "homes/shop");
  await expect(check(version("v2", "echo 2 >a"), v1, "overwrite")).rejects.toThrow("symbolic link");
  await start(v1);
  expect(sh("ls", "outside")).toBe("");
});

test("a file that is mounted by itself keeps its inode, and its service changes nothing else", async () => {
  await start(v1);
  const inode = sh("stat -c %i a");
  await start(version("v2", "echo 2 >a; echo 2 >b"), { service: "conf", inner: "a" });
  expect([sh("stat -c %i a"), files()]).toEqual([inode, "a:2 b:1 sub/c:1"]);
});

test("a rollback returns the sent files, except those that a task has changed since", async () => {
  await start(v1);
  await start(version("v2", "echo 2 >a; echo 2 >b; echo 2 >d", "bob"));
  sh("echo own >b");
  await start(v1);
  expect(files()).toBe("a:1 b:own sub/c:1");
});

test("a service that was not deployed returns nothing, and starts again when it is", async () => {
  const v2 = version("v2", "echo 2 >sub/c");
  await check(v2, v1);
  await start(v2);
  await start(v1, { service: "db", inner: "sub" });
  expect(sh("cat sub/c")).toBe("2");
  expect((await check(v2, v1)).changed).toEqual(["db"]);
});

test.each([
  ["", true, "a:3 b:2 sub/d:3"],
  ["sub", true, "a:2 b:2 sub/d:3"],
  ["", false, "a:2 b:2 sub/c:2"],
])(
  "a service that starts late undoes no later edit in %j that has arrived (%s)",
  async (inner, hasArrived, expected) => {
    await start(v1);
    const v2 = version("v2", "echo 2 >a; echo 2 >b; echo 2 >sub/c");
    const v3 = version("v3", "echo 3 >a; echo 2 >b; rm sub/c; echo 3 >sub/d");
    if (hasArrived) await start(v3, { inner });
    await start(v2, { service: "cron", after: [[v3, inner]] });
    expect(files()).toBe(expected);
    await start(v3, { service: "cron" });
    expect(files()).toBe("a:3 b:2 sub/d:3");
  },
);

test("a service that was left out undoes no edit after a move", async () => {
  await start(v1, { service: "cron" });
  const v2 = version("v2", "echo 2 >a");
  await start(v2);
  sh("cp -a data new; mv data old; mv new data", "homes/shop");
  await start(v2, { earlier: ["v1"] });
  await start(v1, { service: "cron", after: [[v2, ""]] });
  expect(files()).toBe("a:2 b:1 sub/c:1");
});

test.each(["a\nsub", "."])("files that no longer travel (%j) stay on the node", async (spared) => {
  await start(v1);
  sh("echo own >a");
  const v2 = { ...version("v2", "rm -r a b sub"), spared };
  expect((await check(v2, v1)).conflict).toBeNull();
  await start(v2);
  expect(files()).toBe(spared === "." ? "a:own b:1 sub/c:1" : "a:own sub/c:1");
});

test("a file replaces a folder only if no task has added anything to that", async () => {
  const v2 = version("v2", "mkdir sub/deep; echo 2 >sub/deep/d");
  await start(v1);
  await start(v2);
  sh("echo own >sub/deep/upload");
  const v3 = version("v3", "rm -r sub; echo 3 >sub");
  expect((await check(v3, v2)).conflict).toContain("its own version of sub,");
  await expect(start(v3)).rejects.toThrow("its own version");
  expect(files()).toBe("a:1 b:1 sub/c:1 sub/deep/d:2 sub/deep/upload:own");
  sh("rm sub/deep/upload");
  await start(v3);
  expect(files()).toBe("a:1 b:1 sub:3");
});

test("only its own checkout deletes an untracked file", async () => {
  await start(v1);
  const v2 = version("v2", "echo 2 >d", "alice");
  await start(v2);
  expect((await check(version("bob", ":", "git:bob"), v2)).conflict).toContain("you lack d,");
  expect((await check(version("v3", ":"), v2)).conflict).toBeNull();
});

test.each([
  ["moved", "cp -a data new; echo own >new/a", "a:own b:2 sub/c:1"],
  ["recovered from before the edit", "cp -a ../../sent/v1 new", "a:2 b:2 sub/c:1"],
])("data that was %s has the edits", async (_, script, expected) => {
  await start(v1);
  const v2 = version("v2", "echo 2 >a; echo 2 >b");
  await start(v2);
  sh(`${script}; mv data old; mv new data`, "homes/shop");
  await start(v2, { earlier: ["v1"] });
  expect(files()).toBe(expected);
});

test("a lost seed holds back an edit, but not data that has moved", async () => {
  const lost = { ...v1, content: "lost", edition: "lost" };
  await start(lost);
  await start(v1);
  await expect(start(lost)).rejects.toThrow("test -e");
});

test("files that the node has already restart nothing, and are the base of the next edit", async () => {
  expect(await check(v1, null)).toEqual({ changed: [], conflict: null });
  expect(await check(version("v2", "echo 2 >a"), null)).toEqual({
    changed: ["web"],
    conflict: null,
  });
});

test.each([
  ["755", "700"],
  ["711", "711"],
])("the folder of the homes with the mode %s gets %s", async (before, after) => {
  sh(`chmod ${before} homes`, "");
  await closeHomes(join(base, "homes"));
  expect(sh("stat -c %a homes", "")).toBe(after);
});
