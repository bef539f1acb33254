import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { readFileText } from "../../../../io/files.ts";
import { sendSignal } from "../../../../io/signals.ts";
import { listingOf } from "../../../../runtime/data/changes.ts";
import { listRunning } from "../../../../runtime/data/listing.ts";
import { type Place, placeOf } from "../../../../runtime/data/places.ts";
import {
  captureFolder,
  dataIn,
  generationFolder,
  incomingFolder,
  seal,
  sealOf,
  snapshotNote,
  unfinishedFolder,
} from "../../../../runtime/data/store.ts";
import type { DataHost } from "../../../../runtime/data/work.ts";
import type { DataProgress, DataResult, OrderOf, Part } from "../../../../state/data/records.ts";
import { nodeId } from "../../../../state/ids.ts";
import { need } from "../../../../test/needs/need.ts";
import { TAGS } from "./answers.ts";
import { Fetcher, type FetcherParts } from "./fetcher.ts";
import { DataSource } from "./source.ts";

const [ONE, TWO] = [nodeId("one"), nodeId("two")];
const NEVER = new AbortController().signal;
const FILL = String.raw`mkdir -p a/deep b empty gone
  for name in '#hash' ';semi' '-n' '*' 'a b' "$(printf 'new\nline')" "$(printf '\377')" a/same; do echo old >"./$name"; done
  echo new >b/same; touch -r a/same b/same; echo x >gone/x; echo x >mode; echo x >stays; echo x >calm
  echo x >owned; chown 1234:5678 owned .; chmod 4750 owned; mkfifo fifo
  setfattr -n user.colour -v red owned; setfacl -m u:77:r mode
  head -c 6M /dev/urandom >large; echo x >sparse; truncate -s 20M sparse
  ln -s ../../outside out; ln -s ../../outside turns`;
const LINKS = "ln stays a/deep/twin; ln large large-twin; echo x >pair; ln pair pair-twin";
/** Most of these leave the size and the mtime as they were. */
const CHANGE = String.raw`[ ! -e pair ] || for name in large pair; do rm $name-twin; cp -p $name $name-twin; done
  for name in '#hash' ';semi' '-n' '*' 'a b' "$(printf 'new\nline')" "$(printf '\377')" large sparse; do
    touch -r "./$name" ../time; echo new | dd of="./$name" conv=notrunc status=none; touch -r ../time "./$name"
  done
  mv a c; mv b a; rm -r gone turns; echo x >gone; mkdir turns; echo x >turns/planted
  chmod 600 mode; setfattr -n user.colour -v blue owned; chown -h 9 out`;

let folder = "";
let host: DataHost;
let source: DataSource;
let fetcher: Fetcher;
let from: Place;
let to: Place;
let sentBytes = 0;
let reports: DataProgress[] = [];

function sh(cwd: string, script: string): string {
  return execFileSync("sh", ["-ec", script], { cwd, encoding: "latin1" });
}

function sorted(filter: string): string {
  return `find . ${filter} -print0 | LC_ALL=C sort -z | xargs -0`;
}

/** All that a copy must keep. Each name is followed by the first name of its inode. */
function contentOf(path: string): string {
  return sh(
    path,
    `${sorted("")} stat -c '%N %F %a %u %g %y'; ${sorted("")} getfattr -hdm-
    ${sorted("-type f")} cksum
    ${sorted("-type f")} stat -c '%i %N' | awk '!($1 in first) {first[$1] = $2} {print $2, first[$1]}'`,
  );
}

function newFetcher(parts: Partial<FetcherParts> = {}, self = TWO): Fetcher {
  const open: FetcherParts["open"] = async function* (asked, _what, input, signal) {
    for await (const message of source.answer(asked, input, { from: self, signal })) {
      sentBytes += message.length;
      yield message;
    }
  };
  return new Fetcher({ host, open, stallMs: 60_000, provide: () => Promise.resolve(), ...parts });
}

async function transfer(
  what: OrderOf<"fetch">["from"],
  more: Partial<OrderOf<"fetch">> = {},
  signal = NEVER,
  served = [from.part],
): Promise<DataResult> {
  [sentBytes, reports] = [0, []];
  const [order, over] = [{ id: what, operation: "op", from: what }, new AbortController()];
  const progress = (report: DataProgress): void => void reports.push(report);
  const serving = source.serve(
    { ...order, kind: "serve", parts: served, to: [TWO] },
    { signal: over.signal, progress },
  );
  const usual = { source: ONE, generation: "g1", bytesPerSecond: null, services: [] };
  try {
    return await fetcher.fetch(
      { ...order, ...usual, cleared: [], stopping: [], kind: "fetch", parts: [to.part], ...more },
      { signal, progress },
    );
  } finally {
    over.abort();
    await serving;
    expect(readdirSync(join(folder, "outside"))).toEqual(["secret"]);
    expect(rsyncs()).toEqual([]);
  }
}

async function capture(generation: string): Promise<void> {
  await listRunning(from, listingOf(from, generation), NEVER);
  sh(captureFolder(from), `rm -rf data; cp -a ${from.live} data`);
  await seal(captureFolder(from), generation, NEVER);
}

/** A file that was written just before a mark counts as changed after it. */
async function settle(): Promise<void> {
  const young = `find ${from.live} -newerct '2.1 seconds ago'`;
  await expect.poll(() => sh(folder, young), { timeout: 10_000, interval: 200 }).toBe("");
}

function rsyncs(): number[] {
  const ours = new RegExp(`^rsync.*${folder}`, "su");
  return readdirSync("/proc")
    .filter((pid) => ours.test(readFileText(`/proc/${pid}/cmdline`) ?? ""))
    .map(Number);
}

beforeAll(() => {
  need("namespaces", "rsync", "mkfs.ext4", "setfattr", "setfacl");
  folder = mkdtempSync(join(tmpdir(), "orch-transfer-"));
  host = { folder: join(folder, "node/runtime"), docker: () => null };
  for (const disk of ["one", "two"])
    sh(
      folder,
      `mkdir ${disk}; mkfs.ext4 -q -b 4096 ${disk}.img 96M; mount -o loop ${disk}.img ${disk}`,
    );
  sh(folder, "mkdir outside; echo secret >outside/secret");
});

afterAll(() => {
  if (folder === "") return;
  sh(folder, "umount --lazy one two");
  rmSync(folder, { recursive: true });
});

beforeEach(async () => {
  sh(folder, "find one two -mindepth 1 -delete; mkdir one/db; sync -f one two");
  from = await placeOf(host, { kind: "path", id: "db", path: join(folder, "one/db") });
  to = await placeOf(host, { kind: "path", id: "db", path: join(folder, "two/db") });
  source = new DataSource(
    host,
    () => "one",
    () => Promise.resolve(),
  );
  fetcher = newFetcher();
  sh(from.live, FILL.replaceAll("../..", folder));
});

test.for([
  ["in place", "", false],
  ["with hard links", LINKS, false],
  ["after a restart of the target", "", true],
  ["with hard links, after a restart of the target", LINKS, true],
] as const)("a move brings every change, and little else: %s", async ([name, links, restarts]) => {
  sh(from.live, links);
  if (!restarts) await settle();
  const [incoming, data] = [incomingFolder(to), dataIn(incomingFolder(to))];
  const { bytes } = await transfer("live");
  expect(Math.round((bytes?.["db"] ?? 0) / 2 ** 20)).toBe(6);
  expect(reports[0]).toEqual({ doneBytes: 0, totalBytes: bytes?.["db"], leftMs: null });
  expect(reports.at(-1)).toMatchObject({ doneBytes: reports.at(-1)?.totalBytes, leftMs: 0 });
  expect(contentOf(data)).toBe(contentOf(from.live));
  expect(await sealOf(incoming)).toBeNull();
  const inodes = sh(data, "stat -c %i large stays");
  sh(from.live, CHANGE);
  if (restarts) fetcher = newFetcher();
  await transfer("stopped");
  expect(contentOf(data)).toBe(contentOf(from.live));
  expect(sentBytes).toBeLessThan(500_000);
  expect(sh(data, "stat -c %i large stays") === inodes).toBe(name === "in place");
  expect(Number(sh(data, "stat -c %b sparse"))).toBeLessThan(100);
  expect(await sealOf(incoming)).toBe("op");
});

test.for([
  ["known", LINKS],
  ["unknown", ""],
] as const)(
  "a generation leaves the last one as it was, with %s changes",
  async ([changes, links]) => {
    sh(from.live, links);
    if (changes === "known") await settle();
    const [first, second] = [
      dataIn(generationFolder(to, "g1")),
      dataIn(generationFolder(to, "g2")),
    ];
    const before = contentOf(from.live);
    await capture("g1");
    await transfer("capture");
    sh(from.live, CHANGE);
    if (changes === "unknown") rmSync(listingOf(from, "g1"), { recursive: true });
    await capture("g2");
    await transfer("capture", { generation: "g2" });
    expect(contentOf(second)).toBe(contentOf(from.live));
    expect(contentOf(first)).toBe(before);
    expect(sentBytes).toBeLessThan(500_000);
    expect(sh(second, "stat -c %i calm")).toBe(sh(first, "stat -c %i calm"));
    await transfer("capture", { generation: "g2" });
    expect(sentBytes).toBe(0);
    await transfer("live");
    expect(sentBytes).toBeLessThan(500_000);
    expect(sh(dataIn(incomingFolder(to)), "stat -c %h calm")).toBe("1\n");
  },
);

test("data that was left on the target need not travel, and stays as it is", async () => {
  sh(from.live, `cp -a . ${to.live}; ${CHANGE}`);
  const left = contentOf(to.live);
  await transfer("live");
  expect(sentBytes).toBeLessThan(500_000);
  expect(contentOf(dataIn(incomingFolder(to)))).toBe(contentOf(from.live));
  expect(contentOf(to.live)).toBe(left);
});

test("a large file that is renamed before the last round does not travel again", async () => {
  await transfer("live");
  sh(from.live, "mv large recycled");
  await transfer("stopped");
  expect(sentBytes).toBeLessThan(500_000);
  expect(contentOf(dataIn(incomingFolder(to)))).toBe(contentOf(from.live));
});

test("a round without changed files starts no rsync, and the last round makes up for it", async () => {
  await settle();
  await transfer("live");
  sh(from.live, "rm -r gone; chmod 700 b");
  await transfer("live");
  expect(sentBytes).toBeLessThan(500);
  await transfer("stopped");
  expect(contentOf(dataIn(incomingFolder(to)))).toBe(contentOf(from.live));
});

test("parts travel together within one limit, and end together if one fails", async () => {
  const on = (disk: string): Part[] =>
    ["a", "b"].map((id) => ({ kind: "path", id, path: join(folder, disk, id) }));
  sh(folder, "for id in a b; do mkdir one/$id; head -c 9M /dev/urandom >one/$id/f; done");
  const [bytesPerSecond, begunMs, isOver] = [300_000, performance.now(), new AbortController()];
  const received = new Map<string, number>();
  const open: FetcherParts["open"] = async function* (asked, _what, input, signal) {
    for await (const message of source.answer(asked, input, { from: TWO, signal })) {
      received.set(asked.part, (received.get(asked.part) ?? 0) + message.length);
      if (asked.part === "b") isOver.signal.throwIfAborted();
      yield message;
    }
  };
  fetcher = newFetcher({ open });
  const move = transfer("live", { parts: on("two"), bytesPerSecond }, NEVER, on("one"));
  const least = (): number => Math.min(received.get("a") ?? 0, received.get("b") ?? 0);
  await expect.poll(least, { timeout: 30_000 }).toBeGreaterThan(bytesPerSecond);
  const allowed = (bytesPerSecond * (performance.now() - begunMs + 100)) / 1000;
  expect(2 * least()).toBeLessThan(allowed);
  isOver.abort(new Error("the cable is cut"));
  await expect(move).rejects.toThrow("the cable is cut");
  expect(received.get("a")).toBeLessThan(9_000_000);
});

test("a single file is copied and moved", async () => {
  const write = (text: string): string => sh(folder, `printf ${text} >one/db; touch -d @5 one/db`);
  rmSync(from.live, { recursive: true });
  for (const generation of ["g1", "g2"]) {
    write(generation);
    await capture(generation);
    await transfer("capture", { generation });
  }
  await transfer("live");
  write("g3");
  await transfer("stopped");
  expect(sh(to.store, "cat generations/*/data incoming/data")).toBe("g1g2g3");
});

test("data can leave a full disk", async () => {
  sh(
    folder,
    "cat /dev/zero >one/filler 2>/dev/null || sync -f one; while mktemp -dp one >/dev/null 2>&1; do :; done",
  );
  await transfer("live");
  await transfer("stopped");
  expect(contentOf(dataIn(incomingFolder(to)))).toBe(contentOf(from.live));
});

test("a target without room refuses before anything travels", async () => {
  sh(folder, "fallocate -l $(($(df -B1 --output=avail two | tail -1) - 8000000)) two/filler");
  await expect(transfer("live")).rejects.toMatchObject({ fault: { code: "too-large" } });
  expect(sentBytes).toBeLessThan(1_000);
  expect(existsSync(incomingFolder(to))).toBe(false);
});

test.for([
  ["is withdrawn", { name: "AbortError" }],
  ["fills the disk", { fault: { code: "too-large" } }],
  ["stalls", { fault: { code: "unreachable" } }],
  ["loses its rsync", { fault: { code: "data-unwritable" } }],
] as const)("a slow copy that %s ends, and leaves nothing", async ([event, error]) => {
  await capture("g1");
  const withdrawal = new AbortController();
  if (event === "stalls") fetcher = newFetcher({ stallMs: 3_000 });
  const copy = transfer("capture", { bytesPerSecond: 500_000 }, withdrawal.signal);
  await expect.poll(() => sentBytes, { timeout: 20_000 }).toBeGreaterThan(100_000);
  if (event === "is withdrawn") withdrawal.abort();
  else if (event === "fills the disk") sh(folder, "cat /dev/zero >two/filler 2>/dev/null || true");
  else for (const pid of rsyncs()) sendSignal(pid, event === "stalls" ? "SIGSTOP" : "SIGKILL");
  await expect(copy).rejects.toMatchObject(error);
  expect([unfinishedFolder(to, "g1"), generationFolder(to, "g1")].filter(existsSync)).toEqual([]);
});

test("the source sends only the parts of its order, to the nodes of its order", async () => {
  const refusal = { fault: { code: "forbidden", details: { failedOn: "one" } } };
  await expect(transfer("live", { parts: [{ ...to.part, id: "other" }] })).rejects.toMatchObject(
    refusal,
  );
  fetcher = newFetcher({}, nodeId("three"));
  await expect(transfer("live")).rejects.toMatchObject(refusal);
});

test("nothing travels if an image cannot be had", async () => {
  fetcher = newFetcher({ provide: () => Promise.reject(new Error("no image")) });
  await expect(transfer("live")).rejects.toThrow("no image");
  expect(sentBytes).toBe(0);
});

test.for(["before rsync starts", "while rsync waits"])(
  "the target follows no link that takes the data's place %s",
  async (moment) => {
    const plant = (): string =>
      sh(incomingFolder(to), `rm -rf data; ln -s ${join(folder, "outside")} data`);
    let passes = 1;
    const open: FetcherParts["open"] = async function* (asked, _what, input, signal) {
      const isFirst = asked.step.kind === "read" && passes++ === 0;
      if (isFirst && moment === "while rsync waits") plant();
      for await (const message of source.answer(asked, input, { from: TWO, signal })) {
        // This stands for a source that has sent a link in this pass.
        if (isFirst && message[0] === TAGS.answer) plant();
        yield message;
      }
    };
    fetcher = newFetcher({ open });
    await transfer("live");
    sh(from.live, CHANGE);
    passes = 0;
    await expect(transfer("stopped")).rejects.toMatchObject({ fault: { code: "data-unwritable" } });
  },
);

test("data from a machine without SELinux leaves the target's labels alone", async () => {
  sh(from.live, "echo x >security.selinux; echo x >system.db");
  await settle();
  await transfer("live");
  const data = dataIn(incomingFolder(to));
  sh(data, "for name in security.selinux user.stale; do setfattr -n $name -v u:r:t . stays; done");
  await transfer("stopped");
  // This fails if a label is gone.
  sh(data, "setfattr -x security.selinux . stays");
  expect(contentOf(data)).toBe(contentOf(from.live));
});

test("a copy shares no file with a snapshot, which may become live data", async () => {
  await settle();
  await capture("g1");
  await transfer("capture");
  sh(folder, `touch ${snapshotNote(to, "g1")}`);
  await capture("g2");
  await transfer("capture", { generation: "g2" });
  const copy = dataIn(generationFolder(to, "g2"));
  expect([contentOf(copy), sh(copy, "find . -type f -links +1")]).toEqual([
    contentOf(from.live),
    "",
  ]);
  expect(sentBytes).toBeLessThan(500_000);
});

test("a copy asks for the images of its services, but neither waits for them nor fails", async () => {
  const [asked, image] = [[] as unknown[], Promise.withResolvers<void>()];
  fetcher = newFetcher({ provide: (services) => (asked.push(services), image.promise) });
  const services = [{ slot: "j.db", image: "db", options: {}, volumes: [] }];
  for (const generation of ["g1", "g2"]) {
    await capture(generation);
    expect(await transfer("capture", { generation, services })).not.toHaveProperty("failure");
  }
  expect(asked).toEqual([services]);
  image.reject(new Error("no image"));
});
