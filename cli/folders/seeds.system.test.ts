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
import { awayNotes, usersOf } from "./notes.ts";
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
    echo b >deleted; git init -q ..; git add .; rm deleted; echo c >db/rows; echo d >own.conf`);
});

afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true, force: true });
});

async function run(
  volumes: string,
  before?: Start,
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
    services: seeds ? [{ name: "web", volumes: [], files: [], seeds }] : [],
    recorded: before ? [`shop:${PATH}`] : [],
    lost: [],
    list: listEntries,
    isFile: (path) => statSync(path).isFile(),
    emptyKey: "",
  };
  const away = [...fatesOf(mounts, situation)].flatMap(([mount, fate]): Away[] =>
    fate.kind === "away" ? [[mount, fate]] : [],
  );
  const starts = await startsOf(away, situation, "compose.yaml", () => true);
  expect(starts).toHaveLength(1);
  const start = present(starts[0], "there is one");
  const access = { nodes: [], logins: [], users: usersOf("shop", start.path, away) };
  const said = away.flatMap((each) => awayNotes("shop", each, [], starts, access)).join("\n");
  return {
    ...start,
    said,
    paths: start.entries
      .map(({ path }) => path)
      .join(" ")
      .trim(),
  };
}

test("a new folder gets what git tracks, with modes and links, and the rest is named", async () => {
  const { entries, said } = await run("./data:/d");
  expect(entries.slice(1)).toMatchObject([
    { path: "bin" },
    { path: "link", linkname: "/etc" },
    { path: "bin/run", mode: 0o755 },
  ]);
  expect(said).toContain("git does not track them: db and own.conf.");
});

test.each([
  [ALL, "bin db link own.conf bin/run db/rows"],
  ["./data/db:/db, ./data:/d", "bin link bin/run"],
  ["./data:/d, ./data/own.conf:/c", "bin link own.conf bin/run"],
  [`./data:/e, ${ALL.replace("data", "data/db")}`, "bin db link bin/run db/rows"],
])("%s has one seed, with %s", async (volumes, paths) => {
  expect(await run(volumes)).toMatchObject({ path: PATH, paths });
});

test.each([
  ["a repository", () => sh("rm -rf .git")],
  ["git", () => void vi.stubEnv("PATH", folder)],
])("without %s, a folder begins empty, and all of it is named", async (_, remove) => {
  remove();
  const { paths, said } = await run("./data:/d");
  expect(paths).toBe("");
  expect(said).toContain("no repository there: bin, db, link and own.conf.");
});

test("only an edit of a tracked file counts as a change, and the job keeps its seed", async () => {
  const first = await run("./data:/d");
  sh("chmod g+w data/bin/run; echo more >data/db/rows");
  expect((await run("./data:/d", first)).state).toBe("same");
  expect((await run(ALL, first)).said).toContain("copies none of your files");
  sh("echo edited >data/bin/run");
  const { earlier, said } = await run("./data:/d", first);
  expect(earlier?.content).toBe("key");
  expect(said).toMatch(
    /\.\/data has changed.*--dry-run .* && orch stop --wait shop\..*ls-files -z \| rsync/s,
  );
  await expect(run("./data:/d, ./data/own.conf:/c", first)).rejects.toThrow("not filled again");
});
