import { spawn, spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import type { FilesStep } from "../../../contract/data/volume-files.ts";
import { present } from "../../../lib/assert.ts";
import { decodeOutput, encodeInput } from "../../../lib/channel.ts";
import type { Place } from "../../../runtime/data/places.ts";
import { captureFolder, dataIn, generationFolder } from "../../../runtime/data/store.ts";
import { dataDisk, shell, WORK } from "../../../test/fixtures/data-disk.ts";
import { need } from "../../../test/needs/need.ts";
import { debianProgram } from "../../../test/needs/newer.ts";
import { pathOf } from "../../../test/needs/programs.ts";
import { uploadData } from "../backups/data-snapshot.ts";
import { listSnapshots, openOrCreate } from "../backups/repository.ts";
import type { FilesOrder } from "./requests.ts";
import { carryOut, type FilesParts } from "./work.ts";

const FILL = String.raw`mkdir -p up/deep/er 'st*r' stir; echo one >up/a; echo two >up/deep/er/b
  for name in 'new\nline' '\377\376' '\055rf' '[x]' x 'back\\slash' 'a,b '; do
    echo "odd $name" >"up/$(printf "$name")"
  done
  mkdir "up/$(printf 'd\377')"; echo in >"up/$(printf 'd\377')/f"; echo s >'st*r/f'; echo t >stir/f
  ln -s ../../outside up/link; ln -s ../outside door; setfattr -n user.note -v kept up/a
  chown -hR 33:34 up; chmod 4750 up/a; chmod 2770 up/deep; find . -exec touch -hd @5.5 {} +`;
const DESCRIBE = String.raw`find . -mindepth 1 -printf '%p %y %m %U:%G %l\n' | sort
  find . -type f -printf '%p %T@ ' -exec cksum {} \; | sort; getfattr -d up/a`;
const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };

interface Answer {
  readonly steps: readonly FilesStep[];
  readonly changes: readonly string[];
  readonly archive: Buffer;
}

interface Site {
  readonly root: string;
  readonly place: Place;
  readonly saved: string;
  readonly sh: (script: string) => string;
  /** `meanwhile` runs while the node waits for the answer. It returns false to decline. */
  readonly ask: (
    action: FilesOrder["action"],
    path: string,
    more?: { readonly meanwhile?: () => unknown; readonly from?: FilesOrder["from"] },
  ) => Promise<Answer>;
}

/** A folder with a backup by this restic, or with a snapshot if there is none. */
async function site(program: string | null): Promise<Site> {
  need("restic", "setpriv");
  const { root, host, place: placeNamed } = dataDisk();
  shell(root, "mkdir live outside bin; echo secret >outside/a");
  const place = await placeNamed("live");
  const sh = (script: string): string => shell(place.live, script);
  const saved = sh(`${FILL}\n${DESCRIBE}`);
  const folder = program === null ? generationFolder(place, "g") : captureFolder(place);
  mkdirSync(folder, { recursive: true });
  sh(`cp -aT . '${dataIn(folder)}'`);
  const [repository, credentials] = [join(root, "repository"), { password: "p" }];
  const access = { repository, credentials, cache: join(root, "cache"), signal: WORK.signal };
  let from: FilesOrder["from"] = {
    kind: "generation",
    holder: place.part,
    generation: "g",
    inner: "",
  };
  if (program !== null) {
    symlinkSync(program, join(root, "bin/restic"));
    vi.stubEnv("PATH", `${root}/bin:${process.env["PATH"]}`);
    onTestFinished(() => void vi.unstubAllEnvs());
    writeFileSync(join(folder, "seal"), "op");
    await openOrCreate(access);
    const lineage = { cluster: "c", ancestors: [] };
    const target = { name: "far", repository, everyMs: null, keep: KEEP, lineage };
    const order = { id: "1", operation: "op", parts: [], volumes: [], dateMs: 1, target };
    await uploadData(access, [place], { ...order, kind: "upload" }, () => {});
    const { id, parts } = present((await listSnapshots(access)).snapshots[0], "it is saved");
    from = { kind: "backup", repository, snapshot: id, saved: present(parts[0], "it has a part") };
  }
  const parts: FilesParts = {
    host,
    settings: { dataDir: dirname(host.folder) },
    nodeName: () => "one",
    repositories: { use: (_where, read) => read(access) },
    between: (_ids, work) => work(),
  };
  const whole = { name: "live", part: place.part, neighbours: [], from };
  const ask: Site["ask"] = (action, path, { meanwhile, ...more } = {}) =>
    answerOf(parts, { ...whole, action, path, aside: randomUUID(), ...more }, meanwhile);
  return { root, place, saved, sh, ask };
}

async function answerOf(
  parts: FilesParts,
  order: FilesOrder,
  meanwhile?: () => unknown,
): Promise<Answer> {
  async function* input(): AsyncIterable<Uint8Array> {
    const isWanted = (await meanwhile?.()) !== false;
    yield encodeInput(isWanted ? { kind: "stdin", data: Buffer.from("y") } : { kind: "stdin-end" });
  }
  const [steps, chunks]: [FilesStep[], Uint8Array[]] = [[], []];
  const asked = { order, credentials: { password: "p" } };
  for await (const message of carryOut(parts, asked, input(), WORK.signal)) {
    const output = decodeOutput(message, JSON.parse);
    if (output.kind === "stderr") steps.push(JSON.parse(Buffer.from(output.data).toString()));
    if (output.kind === "stdout") chunks.push(output.data);
  }
  const changes = steps.flatMap(({ change }) => (change ? `${change.action} ${change.path}` : []));
  return { steps, changes, archive: Buffer.concat(chunks) };
}

function scratchesIn({ place, root }: Site): readonly string[] {
  const own = readdirSync(place.store).filter((name) => name.startsWith("files-"));
  return [...own, ...readdirSync(join(root, "node/scratches"))];
}

type Choice = readonly [name: string, find: () => string | null];
const SNAPSHOT: Choice = ["a snapshot", () => null];
const RESTICS: readonly Choice[] = [
  ["the machine's restic", () => pathOf("restic")],
  ["Debian's oldest restic", () => debianProgram("restic", "bullseye")],
  ["Debian's newest restic", () => debianProgram("restic", "sid")],
];
const SLOW = { timeout: 180_000 };

describe.each([SNAPSHOT, ...RESTICS])("with %s", SLOW, (_name, find) => {
  test("files return as they were, later ones stay, and replaced ones can come back", async () => {
    const own = await site(find());
    const { sh, ask } = own;
    sh(String.raw`rm -r up/deep up/new* up/link "up/$(printf '\377\376')"; echo later >up/later
      echo ONE >up/a; chmod 4750 up/a; touch -d @5.5 up/a; echo IN >up/d$(printf '\377')/f
      ln -sf ../../outside/a up/x; chown 0 up/-rf`);
    expect((await ask("restore", "up/deep/er/b")).changes).toEqual(["add up/deep/"]);
    const { changes, steps } = await ask("restore", "up");
    expect(changes).toEqual([
      "replace up/-rf",
      "replace up/a",
      "replace up/d\uFFFD/f",
      "add up/link",
      "add up/new\nline",
      "replace up/x",
      "add up/\uFFFD\uFFFD",
    ]);
    expect(sh(`cat up/later ../outside/a; rm up/later`)).toBe("later\nsecret\n");
    expect(sh(DESCRIBE)).toBe(own.saved);
    expect((await ask("restore", "")).steps).toEqual([]);
    const { id, folder } = present(steps.at(-1)?.aside, "the node says where they are");
    expect(shell(folder, "cat up/a; readlink up/x")).toBe("ONE\n../../outside/a\n");
    const from = { kind: "generation", holder: own.place.part, generation: id, inner: "" } as const;
    await ask("restore", "up/a", { from });
    expect(sh("cat up/a")).toBe("ONE\n");
    expect(scratchesIn(own)).toEqual([]);
  });

  test("a path means one name, whatever characters it has, and leads through no link", async () => {
    const { root, sh, ask } = await site(find());
    sh("rm -r up st*r");
    for (const path of ["up/[x]", "up/back\\slash", "up/new\nline", "up/a,b ", "st*r"])
      await ask("restore", path);
    expect(sh("find . -type f -printf '%P/\\0' | sort -z").split("/\0")).toEqual([
      "st*r/f",
      "up/[x]",
      "up/a,b ",
      "up/back\\slash",
      "up/new\nline",
      "",
    ]);
    await expect(ask("download", "door/a")).rejects.toThrow("There was no door/a");
    await expect(ask("list", "st?r")).rejects.toThrow("There was no st?r");
    const entries = (await ask("list", "up/deep")).steps.map(({ entry }) => entry);
    expect(entries).toMatchObject([{ name: "er", type: "folder", uid: 33, gid: 34 }]);
    writeFileSync(join(root, "got.tar"), (await ask("download", "up/-rf")).archive);
    expect(shell(root, "tar -xOf got.tar data")).toBe("odd -rf\n");
  });
});

test.for(RESTICS)("with %s, a damaged repository changes nothing", SLOW, async ([, find]) => {
  const own = await site(find());
  // The cache still has the folders, so the restore meets the damage only in the content.
  await own.ask("list", "");
  own.sh(`echo ONE >up/a; for pack in ../repository/data/*/*; do
      head -c "$(stat -c %s $pack)" /dev/zero >../zeros; cp -f ../zeros $pack; done`);
  await expect(own.ask("restore", "up/a")).rejects.toThrow("The backups are damaged");
  expect([own.sh("cat up/a"), scratchesIn(own)]).toEqual(["ONE\n", []]);
});

test("nothing is written through a link, also if it appears after the question", async () => {
  const { sh, ask } = await site(null);
  const swap = "mv up moved; ln -s ../outside up";
  sh(swap);
  await expect(ask("restore", "up/a")).rejects.toThrow("up is a link now, but was a folder");
  for (const change of ["echo ONE >up/a", "rm up/a"]) {
    sh(`rm up; mv moved up; ${change}`);
    await expect(ask("restore", "up/a", { meanwhile: () => sh(swap) })).rejects.toThrow("ENOTDIR");
    expect(sh("cat ../outside/*")).toBe("secret\n");
  }
});

test("a no changes nothing, and a file that appears meanwhile is not overwritten", async () => {
  const own = await site(null);
  own.sh("rm up/a");
  await own.ask("restore", "up", { meanwhile: () => false });
  const meanwhile = (): string => own.sh("[ ! -e up/a ]; echo mine >up/a");
  await expect(own.ask("restore", "up", { meanwhile })).rejects.toThrow("after 0 of 1 changes");
  expect([own.sh("cat up/a"), scratchesIn(own)]).toEqual(["mine\n", []]);
});

test.each([
  ["open", "exec 3<up/a; echo; exec sleep 600"],
  ["mapped", "echo; exec up/a 600"],
])("a file that is %s is refused, also if that begins after the question", async (how, script) => {
  const { root, sh, ask } = await site(null);
  sh(`rm up/x up/a; cp "$(command -v sleep)" up/a`);
  const meanwhile = async (): Promise<void> => {
    const user = spawn("sh", ["-c", script], { cwd: join(root, "live") });
    onTestFinished(() => void user.kill("SIGKILL"));
    await once(user.stdout, "data");
    const name = how === "open" ? "sleep\n" : "a\n";
    await expect.poll(() => sh(`cat /proc/${user.pid}/comm`)).toBe(name);
  };
  const refusal = /files are in use: up\/a \(open in \w+, pid \d+\)/;
  await expect(ask("restore", "up", { meanwhile })).rejects.toThrow(refusal);
  await expect(ask("restore", "up")).rejects.toThrow(refusal);
  expect(sh("[ -e up/x ] || echo missing")).toBe("missing\n");
  expect((await ask("restore", "up/x")).changes).toEqual(["add up/x"]);
});

/** Kills itself between the link and the rename of the second file. */
const KILLED = `import files from "node:fs/promises";
  const [{ rename }, [merge, json, top, aside]] = [files, process.argv.slice(1)];
  let renames = 0;
  files.rename = (...names) => (++renames === 2 ? process.kill(process.pid, 9) : rename(...names));
  (await import("node:module")).syncBuiltinESMExports();
  const [{ applyChanges, findChanges }, place] = [await import(merge), JSON.parse(json)];
  await applyChanges(place, top, await findChanges(place, top, AbortSignal.any([])), aside);`;

test("a kill between the renames loses no file, and a second try does the rest", async () => {
  const { root, place, sh, ask, saved } = await site(null);
  const names = "up/a up/deep/er/b up/x";
  sh(`cp -a . ../top; for name in ${names}; do echo "new $name" >$name; done`);
  const words = [import.meta.resolve("../../../runtime/data/merge.ts"), JSON.stringify(place)];
  words.push(join(root, "top"), join(root, "aside"));
  const killed = spawnSync(process.execPath, ["--input-type=module", "-e", KILLED, ...words]);
  expect(killed.signal).toBe("SIGKILL");
  expect(sh(`cat ${names} ../aside/up/a`)).toBe("one\nnew up/deep/er/b\nnew up/x\nnew up/a\n");
  const { changes, steps } = await ask("restore", "up");
  expect([changes, sh(DESCRIBE)]).toEqual([["replace up/deep/er/b", "replace up/x"], saved]);
  const { folder, bytes } = present(steps.at(-1)?.aside, "the node says where they are");
  expect([shell(folder, "cat up/deep/er/b up/x"), bytes]).toEqual([
    "new up/deep/er/b\nnew up/x\n",
    26,
  ]);
});

test("on a full disk, each file is the old or the new one, and a second try works", async () => {
  const own = await site(null);
  const fill = (): string =>
    own.sh(`exec 2>&-; mkdir ../filler; cat /dev/zero >../filler/large || sync -f .
    for n in $(seq 2000); do mkdir ../filler/$n || break; done`);
  const before = own.sh(`echo ONE >up/a; ${DESCRIBE}`);
  fill();
  await expect(own.ask("restore", "up")).rejects.toThrow(/no room|no space/);
  own.sh("rm -r ../filler; sync -f .");
  await expect(own.ask("restore", "up", { meanwhile: fill })).rejects.toThrow("no space");
  expect([own.sh(DESCRIBE), scratchesIn(own)]).toEqual([before, []]);
  own.sh("rm -r ../filler; sync -f .");
  await own.ask("restore", "up");
  expect(own.sh(DESCRIBE)).toBe(own.saved);
});
