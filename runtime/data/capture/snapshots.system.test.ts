import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { OrderOf } from "../../../state/data/records.ts";
import {
  ALONE,
  captureOrder,
  dataDisk,
  describeTree,
  ODD_FILES,
  orderFor,
  shell,
  WORK,
} from "../../../test/fixtures/data-disk.ts";
import { install } from "../install.ts";
import { SETTLE_MS } from "../listing.ts";
import type { Place } from "../places.ts";
import { bytesUntilCramped } from "../room.ts";
import { sightsOf } from "../sights.ts";
import { stage } from "../stage.ts";
import { captureFolder, dataIn, generationFolder, removeSealed, sealOf } from "../store.ts";
import { capture } from "./client.ts";

const keptIn = (place: Place, operation = "s") => dataIn(generationFolder(place, operation));
const contents = (paths: string[]) => paths.map((path) => readFileSync(path, "utf8").trim());
const inodesOf = (folder: string) => shell(folder, "find . -printf '%i\\n'").trim().split("\n");
/** Changes a file in place, and keeps its size and time. */
const SLY_CHANGE = "touch -r owned ../time; printf new 1<> owned; touch -r ../time owned";

async function setUp(type: "ext4" | "xfs" = "ext4", script = ODD_FILES) {
  const { root, host, place } = dataDisk(type);
  shell(root, `echo old > file; mkdir live; cd live; ${script}`);
  const [folder, file] = [await place("live"), await place("file")];
  const take = (operation: string, more: Partial<OrderOf<"capture">> = {}) =>
    capture(
      host,
      { ...captureOrder(operation, folder, file), expected: { parts: {} }, ...more },
      WORK,
    );
  return { root, host, folder, file, take };
}

test.each(["ext4", "xfs"] as const)(
  "a snapshot on %s is the data at its end, and never changes",
  async (type) => {
    const { folder, file, take } = await setUp(type);
    await take("a");
    expect(await take("s", { snapshot: "prepare" })).toEqual({});
    expect([await sealOf(captureFolder(folder)), existsSync(keptIn(folder))]).toEqual([
      null,
      false,
    ]);
    shell(folder.live, `${SLY_CHANGE}; rm fifo; echo more > added; echo new > ../file`);
    const tree = describeTree(folder.live);
    expect(await take("s", { snapshot: "keep" })).toMatchObject({ generation: "s" });
    shell(folder.live, "printf later 1<> hard; echo later > ../file");
    await take("b");
    expect([describeTree(keptIn(folder)), readFileSync(keptIn(file), "utf8")]).toEqual([
      tree,
      "new\n",
    ]);
    const later = dataIn(captureFolder(folder));
    expect(describeTree(later)).toBe(describeTree(folder.live));
    const others = new Set([folder.live, later].flatMap(inodesOf));
    expect(inodesOf(keptIn(folder)).filter((inode) => others.has(inode))).toEqual([]);
  },
);

/** Prepares a snapshot of three folders that are old enough to be settled. */
async function prepareSettled(type: "ext4" | "xfs") {
  const { root, host, place } = dataDisk(type);
  shell(root, "for name in a b c; do mkdir -p $name/in; echo old > $name/in/owned; done");
  const places = await Promise.all(["a", "b", "c"].map(place));
  const writtenMs = Date.now();
  await expect.poll(() => Date.now() - writtenMs, { timeout: 9_000 }).toBeGreaterThan(SETTLE_MS);
  const order = { ...captureOrder("s", ...places), expected: { parts: {} } };
  await capture(host, { ...order, snapshot: "prepare" }, WORK);
  /** `script` runs before each program that the order starts for a part. Returns their words. */
  const keep = async (script = ""): Promise<string> => {
    const bin = mkdtempSync(join(tmpdir(), "orch-programs-"));
    onTestFinished(() => rmSync(bin, { recursive: true }));
    const path = process.env["PATH"];
    for (const name of ["find", "du", "sync", "rsync", "cp", "rm"]) {
      const text = `#!/bin/sh\nPATH='${path}'; echo "$@" >>${bin}/log; ${script}\nexec ${name} "$@"`;
      writeFileSync(join(bin, name), text, { mode: 0o755 });
    }
    writeFileSync(join(bin, "log"), "");
    process.env["PATH"] = `${bin}:${path}`;
    const result = await capture(host, { ...order, snapshot: "keep" }, WORK).finally(() => {
      process.env["PATH"] = path;
    });
    expect(Object.values(result.bytes ?? {}).filter((bytes) => bytes > 0)).toHaveLength(3);
    for (const each of places) expect(describeTree(keptIn(each))).toBe(describeTree(each.live));
    return readFileSync(join(bin, "log"), "utf8");
  };
  return { root, places, keep };
}

test.each(["ext4", "xfs"] as const)(
  "on %s, the end of a snapshot starts programs only for the parts that have changed",
  async (type) => {
    const { root, places, keep } = await prepareSettled(type);
    shell(join(root, "b/in"), SLY_CHANGE.replaceAll("../time", "../../time"));
    const words = await keep();
    expect(places.map(({ store }) => words.includes(store))).toEqual([false, true, false]);
  },
);

test("a part that changes while the others are copied is copied too", async () => {
  const { root, keep } = await prepareSettled("ext4");
  shell(root, "echo new > b/in/owned");
  await keep(`grep -q late '${root}/a/in/owned' || echo late > '${root}/a/in/owned'`);
  expect(contents([join(root, "a/in/owned")])).toEqual(["late"]);
});

/** Checks the snapshot of a settled folder that scripts change. Returns the words of each rsync. */
async function snapshotAround(
  fill: string,
  scripts: Readonly<Partial<Record<"beforeCp" | "afterCp" | "beforeEnd", string>>>,
  preparesTwice = false,
): Promise<readonly string[]> {
  const { root, host, place } = dataDisk();
  shell(root, `mkdir -p home/live; cd home/live; ${fill}`);
  const [live, bin] = [await place("home/live"), mkdtempSync(join(tmpdir(), "orch-programs-"))];
  const [path, writtenMs] = [process.env["PATH"], Date.now()];
  onTestFinished(() => {
    process.env["PATH"] = path;
    rmSync(bin, { recursive: true });
  });
  // The programs see the data read-only, so the scripts run in the test's own namespace.
  const outside = (name: keyof typeof scripts): string => {
    writeFileSync(join(bin, name), `set -e; cd '${live.live}'; ${scripts[name] ?? ""}`);
    return `nsenter -m -t ${process.pid} sh ${bin}/${name}`;
  };
  const around = `${outside("beforeCp")}; cp "$@" && ${outside("afterCp")}`;
  const programs = {
    cp: `[ "$1" = -aT ] || exec cp "$@"; ${around}`,
    rsync: `echo "$@" >>${bin}/log; exec rsync "$@"`,
  };
  for (const [name, text] of Object.entries(programs))
    writeFileSync(join(bin, name), `#!/bin/sh\nPATH='${path}'; ${text}`, { mode: 0o755 });
  writeFileSync(join(bin, "log"), "");
  await expect.poll(() => Date.now() - writtenMs, { timeout: 9_000 }).toBeGreaterThan(SETTLE_MS);
  process.env["PATH"] = `${bin}:${path}`;
  await capture(host, { ...captureOrder("s", live), snapshot: "prepare" }, WORK);
  shell(root, outside("beforeEnd"));
  if (preparesTwice) await capture(host, { ...captureOrder("s", live), snapshot: "prepare" }, WORK);
  await capture(host, { ...captureOrder("s", live), snapshot: "keep" }, WORK);
  expect(describeTree(keptIn(live))).toBe(describeTree(live.live));
  return readFileSync(join(bin, "log"), "utf8").split("\n").slice(0, -1);
}

const DEEP = `mkdir -p a/in/deep b/in/deep "$(printf '#\\377')/in"; echo a >a/in/deep/f; echo bb >b/in/deep/f
  touch a/in/deep/only`;
const SWAP = "mv a x; mv b a; mv x b";
const SWAP_TOP = "cd ..; mv live x; mv other live; mv x other";

test("data that stays as it is needs no rsync, which would read its holes", async () => {
  expect(await snapshotAround(`${ODD_FILES}; seq 2000 | xargs touch`, {})).toEqual([]);
});

test.each([
  ["files", ODD_FILES, `printf new 1<> one/hard; chmod 600 one/f; setfattr -n user.a -v b two/f`],
  ["names", DEEP, "rm a/in/deep/only; mv b/in/deep/f ./#*/in; ln -s x b/in/link; touch top"],
  ["kinds", DEEP, "rm -r a/in b/in/deep/f; ln -s ../b/in a/in; mkdir -p b/in/deep/f/new"],
  ["folders", DEEP, `${SWAP}; mv a/in ./#*/in; chmod 700 b/in/deep`],
])("rsync visits only the folders of changed %s", async (_what, fill, beforeEnd) => {
  const passes = await snapshotAround(fill, { beforeEnd });
  expect(passes.filter((words) => !words.includes("--files-from"))).toEqual([]);
});

test.each([
  ["two folders that are swapped, and swapped back", DEEP, { beforeCp: SWAP, afterCp: SWAP }],
  [
    "its own folder, which is swapped and swapped back",
    `${DEEP}; cp -a . ../other; rm ../other/a/in/deep/only`,
    { beforeCp: SWAP_TOP, afterCp: SWAP_TOP },
  ],
  ["a renamed folder with a hard link", `${DEEP}; ln a/in/deep/f b/in`, { beforeEnd: "mv a c" }],
  ["a failure of cp", DEEP, { afterCp: "rm ../../.orch-store/*/capture/data/a/in/deep/f; false" }],
])("a snapshot is exact in spite of %s", async (_what, fill, scripts) => {
  await expect(snapshotAround(fill, scripts)).resolves.toBeDefined();
});

test("a second preparation mends folders that were swapped, even if their files have one size", async () => {
  const fill = "mkdir -p a/in b/in; echo a >a/in/f; echo b >b/in/f; touch -d @1 b/in/f";
  await expect(
    snapshotAround(fill, { beforeCp: SWAP, afterCp: SWAP }, true),
  ).resolves.toBeDefined();
});

test("a changed file in a renamed folder is patched once", async () => {
  const fill = "mkdir a; echo a >a/f; ln a/f a/g";
  const beforeEnd = "mv a x; mv x a; echo b >a/f";
  await expect(snapshotAround(fill, { beforeEnd }, true)).resolves.toBeDefined();
});

test("what is left of a prepared capture after an interrupted deletion is not trusted", async () => {
  const { folder, take } = await setUp("ext4", DEEP);
  const writtenMs = Date.now();
  await expect.poll(() => Date.now() - writtenMs, { timeout: 9_000 }).toBeGreaterThan(SETTLE_MS);
  await take("s", { snapshot: "prepare" });
  await expect(removeSealed(captureFolder(folder), AbortSignal.abort())).rejects.toThrow("abort");
  rmSync(join(dataIn(captureFolder(folder)), "a/in"), { recursive: true });
  await take("s", { snapshot: "keep" });
  expect(describeTree(keptIn(folder))).toBe(describeTree(folder.live));
});

test("a changed file is copied without reading its holes, which would take hours", async () => {
  const write = "echo new | dd of=a/in/holes bs=1M seek=9 conv=notrunc status=none";
  const { folder, take } = await setUp("ext4", "mkdir -p a/in; truncate -s 900G a/in/holes");
  await take("s", { snapshot: "prepare" });
  shell(folder.live, write);
  await take("s", { snapshot: "keep" });
  const look = "stat -c '%s %y' a/in/holes; head -c 10M a/in/holes | cksum";
  expect(shell(keptIn(folder), look)).toBe(shell(folder.live, look));
});

// Each script undoes the end of the order, as if the node had been killed there. $1 is the store of
// the folder, and $2 that of the file, which is kept last.
const back = (store: string) =>
  `mv "${store}/generations/s/data" "${store}/capture"; printf s > "${store}/capture/seal"`;

test.each([
  ["before its answer", "", "old"],
  ["before it has removed a seal", 'printf s > "$2/capture/seal"', "old"],
  ["between two parts", back("$2"), "old"],
  ["before the first part", `${back("$1")}; ${back("$2")}`, "old"],
  ["between two seals", `${back("$1")}; ${back("$2")}; rm "$2/capture/seal"`, "new"],
])("a snapshot that was killed %s is from one moment", async (_when, script, moment) => {
  const { root, folder, file, take } = await setUp("ext4", "echo old > f");
  await take("s", { snapshot: "keep" });
  shell(root, `set -- "${folder.store}" "${file.store}"\n${script}\necho new | tee file > live/f`);
  expect(await take("s", { snapshot: "keep" })).toMatchObject({ generation: "s" });
  expect(contents([join(keptIn(folder), "f"), keptIn(file)])).toEqual([moment, moment]);
  await take("b");
  expect(contents([dataIn(captureFolder(file))])).toEqual(["new"]);
});

test("a prepared copy that a killed order has half changed is not trusted", async () => {
  const { folder, take } = await setUp();
  await take("s", { snapshot: "prepare" });
  shell(
    dataIn(captureFolder(folder)),
    `${SLY_CHANGE}; mkdir -p ../scratch; mv ../prepared ../scratch`,
  );
  await take("s", { snapshot: "keep" });
  expect(describeTree(keptIn(folder))).toBe(describeTree(folder.live));
});

test("an automatic snapshot leaves more room than one by hand, and says what it lacks", async () => {
  const { root, folder, take } = await setUp("ext4", "head -c 5M /dev/urandom > f");
  // The copy would leave 8 % of the disk.
  shell(
    root,
    "set -- $(stat -fc '%a %b %S' .); fallocate -l $((($1 - $2 * 8 / 100) * $3 - 5242880)) filler",
  );
  await expect(take("s", { snapshot: "prepare", isModest: true })).rejects.toMatchObject({
    fault: { code: "too-large", details: { lackingBytes: expect.any(Number) } },
  });
  expect(existsSync(captureFolder(folder))).toBe(false);
  await take("t", { snapshot: "keep" });
  expect(describeTree(keptIn(folder, "t"))).toBe(describeTree(folder.live));
});

test("the second capture leaves the first alone, and goes when that is free again", async () => {
  const { folder, take } = await setUp("ext4", "echo old > f");
  const spare = captureFolder({ ...folder, isSpare: true });
  await take("a");
  shell(folder.live, "echo new > f");
  await take("b", { isSpare: true });
  const seen = [captureFolder(folder), spare].map((each) => shell(each, "cat seal data/f"));
  expect(seen).toEqual(["aold\n", "bnew\n"]);
  await take("c");
  expect(existsSync(spare)).toBe(false);
});

test("a capture of changed data raises its mark, and none is taken of older data", async () => {
  const { folder, take } = await setUp("ext4", "echo old > f");
  const markAfter = async (operation: string) => (await take(operation)).sights?.["live"]?.mark;
  expect([await markAfter("a"), await markAfter("b")]).toEqual([1, 1]);
  shell(folder.live, "echo new > f");
  expect(await markAfter("c")).toBe(2);
  const expected = { parts: await sightsOf([folder]) };
  shell(folder.live, `echo old > f; printf 1 > "${folder.store}/mark"`);
  await expect(take("d", { expected })).rejects.toHaveProperty("fault.details.break", "older");
  expect(shell(captureFolder(folder), "cat seal data/f; ls -A data")).toBe("cnew\nf\n");
});

test.each([
  ["1M", undefined],
  ["20M", true],
])("a snapshot of %s on a disk of 64M returns, and is used up: %s", async (size, isUsedUp) => {
  const { host, folder, file, take } = await setUp("ext4", `head -c ${size} /dev/urandom > f`);
  const [tree, order] = [describeTree(folder.live), { ...orderFor("r", folder, file), ...ALONE }];
  await take("s", { snapshot: "keep" });
  shell(folder.live, "printf spoiled 1<> f; echo spoiled > ../file");
  await stage(host, { ...order, kind: "stage", generation: "s", mayConsume: true }, WORK);
  // The user may still cancel.
  expect(describeTree(keptIn(folder))).toBe(tree);
  // An order may come again.
  for (let time = 0; time < 2; time++) {
    const { hasConsumed } = await install(host, { ...order, kind: "install", aside: "aside" });
    expect([hasConsumed, describeTree(folder.live)]).toEqual([isUsedUp, tree]);
  }
  expect(contents([file.live, keptIn(file, "aside")])).toEqual(["old", "spoiled"]);
  expect(existsSync(keptIn(folder))).toBe(!isUsedUp);
});

test("a mount point is reported also behind a link, and gets no snapshot", async () => {
  const { root, host, place } = dataDisk();
  shell(root, "mkdir disk; mount -t tmpfs -o size=1m none disk; ln -s disk link");
  const link = await place("link");
  expect(await sightsOf([link])).toMatchObject({ link: { isMountPoint: true } });
  const order = { ...captureOrder("s", link), snapshot: "prepare" } as const;
  await expect(capture(host, order, WORK)).rejects.toThrow("is a mount point");
});

test("a capture leaves a reserve of inodes, and a disk without it is cramped", async () => {
  const { root, folder, take } = await setUp("ext4", "seq 3000 | xargs touch");
  const leave = (inodes: number) =>
    shell(root, `cd $(mktemp -d -p .); seq $(($(stat -f -c %d .) - ${inodes})) | xargs touch`);
  leave(3200);
  expect(await bytesUntilCramped(folder, false)).toBeGreaterThan(0);
  await expect(take("s", { snapshot: "prepare" })).rejects.toThrow(
    /inodes are free, .* needs 3002 more/u,
  );
  expect(existsSync(captureFolder(folder))).toBe(false);
  leave(100);
  expect(await bytesUntilCramped(folder, false)).toBeLessThan(0);
});
