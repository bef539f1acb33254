import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { relativeMounts } from "../../compose/document/relative-mounts.ts";
import { present } from "../../lib/assert.ts";
import { loadFolder } from "../../test/fixtures/document.ts";
import { type Away, fatesOf, type Situation } from "./fates.ts";
import { listEntries } from "./listing.ts";
import { awayNotes } from "./notes.ts";
import { type Start, startsOf } from "./seeds.ts";

const PATH = "/var/lib/orch-data/shop/data";
const ALL = "{type: bind, source: ./data, target: /d, x-orch: {copy: all}}";
let folder: string;

function sh(script: string): void {
  execFileSync("sh", ["-ec", script], { cwd: folder });
}

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "orch-seeds-"));
  sh(`mkdir -p data/bin data/db; cd data; echo a >bin/run; chmod 4755 bin/run; ln -s /etc link
    echo b >deleted; git init -q ..; git add .; rm deleted; echo c >db/rows; echo d >own.conf
    printf "db/\\nown.conf\\n" >../.gitignore`);
});

afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true, force: true });
});

async function run(
  volumes: string,
  before?: Start,
  sender: string | null = "laptop",
): Promise<Start & { paths: string; said: string }> {
  const text = `services: {web: {image: a, volumes: [${volumes}]}}`;
  const mounts = relativeMounts(
    present(loadFolder({ "compose.yaml": text }).document, "it is YAML"),
  );
  for (const mount of mounts) Object.assign(mount, { path: join(folder, mount.written) });
  const seeds = before && [
    { source: "./data", path: PATH, content: "key", fingerprint: before.fingerprint },
  ];
  const situation: Situation = {
    job: "shop",
    folder,
    isNode: false,
    isTakeOver: false,
    sender,
    elsewhere: [],
    services: seeds ? [{ name: "web", volumes: [], files: [], seeds }] : [],
    recorded: before ? [`shop:${PATH}`] : [],
    mirrored: [],
    lost: [],
    list: listEntries,
    isFile: (path) => statSync(path, { throwIfNoEntry: false })?.isFile() === true,
    emptyKey: "",
  };
  const away = [...fatesOf(mounts, situation)].flatMap(([mount, fate]): Away[] =>
    fate.kind === "away" ? [[mount, fate]] : [],
  );
  const starts = await startsOf(away, situation, "compose.yaml", () => true);
  expect(starts).toHaveLength(1);
  const start = present(starts[0], "there is one");
  const said = away.flatMap((each) => awayNotes("shop", each, [], starts)).join("\n");
  return {
    ...start,
    said,
    paths: start.entries
      .map(({ path }) => path)
      .join(" ")
      .trim(),
  };
}

test("a new folder gets what git does not ignore, with modes and links, and the rest is named", async () => {
  const { entries, said } = await run("./data:/d");
  expect(entries.slice(1)).toMatchObject([
    { path: "bin" },
    { path: "link", linkname: "/etc" },
    { path: "bin/run", mode: 0o755 },
  ]);
  expect(said).toContain("git ignores them: db and own.conf.");
});

test.each([
  [ALL, "bin db link own.conf bin/run db/rows"],
  ["./data/db:/db, ./data:/d", "bin link bin/run"],
  ["./data:/d, ./data/own.conf:/c", "bin link own.conf bin/run"],
  [`./data:/e, ${ALL.replace("data", "data/db")}`, "bin db link bin/run db/rows"],
])("%s has one seed, with %s", async (volumes, paths) => {
  expect(await run(volumes)).toMatchObject({ path: PATH, paths });
});

function copying(choice: string): string {
  return ALL.replace("all", choice);
}

test("a new file travels before it is committed, unless the mount asks for tracked ones", async () => {
  expect((await run("./data:/d")).sender).toMatch(/^git:/);
  sh("echo e >data/new");
  const { paths, sender } = await run("./data:/d");
  expect([paths, sender?.startsWith("git:")]).toEqual(["bin link new bin/run", false]);
  expect((await run(copying("tracked"))).paths).toBe("bin link bin/run");
  expect((await run(copying("none"))).paths).toBe("");
});

test("outside git all travels, except what a repository inside ignores", async () => {
  sh("rm -rf .git; git init -q data/db; echo rows >data/db/.git/info/exclude; echo e >data/db/e");
  expect((await run("./data:/d")).paths).toBe("bin db link own.conf bin/run db/e");
});

test("a folder that git ignores as a whole sends nothing", async () => {
  sh("git rm -qrf --cached data; echo data >.gitignore");
  expect((await run("./data:/d")).paths).toBe("");
});

test.each([
  ["what git ignores", ":", "./data:/d", "db own.conf"],
  [
    "a folder that git ignores",
    "git rm -qrf --cached data; echo data >.gitignore",
    "./data:/d",
    ".",
  ],
  [
    "a mount with `none`",
    ":",
    `./data:/e, ${copying("none").replace("data", "data/bin")}`,
    "bin db own.conf",
  ],
  [
    "of a deleted folder only its ignored rest",
    "mkdir -p data/old/db data/empty; touch data/old/db/x",
    "./data:/d",
    "db own.conf old/db",
  ],
  [
    "nothing of a folder that travels whole",
    ":",
    `./data:/e, ${ALL.replace("data", "data/db")}`,
    "own.conf",
  ],
])("the node must not delete %s", async (_, script, volumes, expected) => {
  sh(script);
  expect((await run(volumes)).spared.join(" ")).toBe(expected);
});

test("a repository without git is refused, because nothing says what it ignores", async () => {
  vi.stubEnv("PATH", folder);
  await expect(run("./data:/d")).rejects.toThrow("`git ls-files` fails");
});

test("only an edit of a file that travels is sent, and only at feature level 5", async () => {
  const first = await run("./data:/d");
  sh("chmod g+w data/bin/run; echo more >data/db/rows");
  expect(await run("./data:/d", first)).toMatchObject({
    state: "same",
    earlier: { content: "key" },
  });
  sh("echo edited >data/bin/run");
  expect((await run("./data:/d", first)).state).toBe("edited");
  expect((await run("./data:/d", first, null)).said).toContain("not sent before `orch cluster");
  expect((await run(copying("none"), first)).state).toBe("same");
});

test("an emptied folder is an edit, and a missing one deletes nothing", async () => {
  const first = await run("./data:/d");
  sh("rm -r data/*");
  expect(await run("./data:/d", first)).toMatchObject({ state: "edited", paths: "" });
  sh("rmdir data");
  expect((await run("./data:/d", first)).state).toBe("missing");
});

/** Root reads every folder, so another user does the work. */
async function withClosed<T>(path: string, work: () => Promise<T>): Promise<T> {
  const isRoot = process.getuid?.() === 0;
  sh(`${isRoot ? "chown -R 65534 .;" : ""} chmod 0 ${path}`);
  vi.stubEnv("HOME", folder);
  if (isRoot) process.seteuid?.(65_534);
  try {
    return await work();
  } finally {
    if (isRoot) process.seteuid?.(0);
    sh(`chmod 700 ${path}`);
  }
}

test.each(["data", "/data/", "data/*"])(
  "an unreadable folder that the rule %s ignores sends nothing",
  async (rule) => {
    sh(`git rm -qrf --cached data; echo '${rule}' >.gitignore`);
    await withClosed("data", async () => {
      const first = await run("./data:/d");
      expect(first).toMatchObject({ state: "new", paths: "" });
      expect(first.said).toContain("git ignores them: all its files.");
      expect((await run("./data:/d", first)).state).toBe("same");
      await expect(run(ALL)).rejects.toThrow("cannot be read");
    });
  },
);

test("an unreadable folder inside another one is no obstacle if git ignores it", async () => {
  expect((await withClosed("data/db", () => run("./data:/d"))).paths).toBe("bin link bin/run");
});

test.each([":", "echo data >.gitignore"])(
  "an unreadable folder with tracked files is refused (%s)",
  async (script) => {
    sh(script);
    await expect(withClosed("data", () => run("./data:/d"))).rejects.toThrow("cannot be read");
  },
);
