import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, statSync } from "node:fs";
import { readFile, statfs, writeFile } from "node:fs/promises";
import { promisify } from "node:util";
import { afterEach, beforeEach, expect, test } from "vitest";
import { type Holder, MirrorPair, type Writer } from "../../test/fixtures/mirror-pair.ts";
import { flushForHandover } from "./handover.ts";
import { imageOf, MIB, type Note, readNote, writeNote } from "./image.ts";
import { flushBoth } from "./qemu.ts";
import { need } from "../../test/needs/need.ts";
import { observeLink } from "./link.ts";
import { LOST_EPOCHS } from "../../state/data/mirror-sets.ts";

/* The data path, on the real programs: it must fail closed. */

const run = promisify(execFile);
let pair: MirrorPair;

beforeEach(async () => {
  need("qemu-img", "strace");
  pair = new MirrorPair();
  await pair.mountOn(pair.a);
});
afterEach(() => pair.end());

/** Each helper leads a process group. */
function groupOf({ folders }: Holder, helper: string): string {
  return readFileSync(`${folders.run}/${helper}.pid`, "utf8");
}

function signal(holder: Holder, helper: string, name: NodeJS.Signals): void {
  process.kill(-Number(groupOf(holder, helper)), name);
}

/** A flush that has no answer for two seconds shows that the path is held. */
async function expectHeld(writer: Writer, owner: Holder = pair.owner): Promise<void> {
  const flush = (): Promise<void> => flushBoth(owner.folders, AbortSignal.timeout(2_000));
  await expect(flush()).rejects.toThrow("aborted");
  const { confirmed } = writer;
  await expect(flush()).rejects.toThrow("aborted");
  expect([writer.confirmed, writer.child.exitCode]).toEqual([confirmed, null]);
}

async function lastLine(name: string): Promise<number> {
  return Number((await readFile(pair.owner.file(name), "utf8")).trim().split("\n").at(-1));
}

async function mirrored(): Promise<Writer> {
  const writer = pair.write("log");
  await writer.goesOn();
  await pair.recruit();
  await writer.goesOn();
  return writer;
}

/** Compares the images while the file system is frozen, and so has no write on its way. */
async function expectEqualImages(): Promise<void> {
  const images = [pair.a, pair.b].map(({ folders }) => imageOf(folders));
  await run("fsfreeze", ["--freeze", pair.owner.file("")]);
  const comparison = run("qemu-img", [
    "compare",
    "-U",
    "-T",
    "none",
    "-f",
    "raw",
    "-F",
    "raw",
    ...images,
  ]);
  await comparison.finally(() => run("fsfreeze", ["--unfreeze", pair.owner.file("")]));
}

test("a new owner shuts the old one out, and has each write that it has confirmed", async () => {
  const writer = await mirrored();
  // The old owner hears nothing, and can still reach the mirror's machine.
  await pair.mountOn(pair.b);
  await expectHeld(writer, pair.a);
  expect(await lastLine("log")).toBeGreaterThanOrEqual(writer.confirmed);
  await pair.write("next").goesOn();

  const [{ confirmed }, ended] = [writer, once(writer.child, "close")];
  pair.send(pair.a);
  expect(await ended).toEqual([1, null]);
  expect(writer.confirmed).toBe(confirmed);
});

/** Each step comes between the old owner's last flush and the next mount. */
const HANDOVERS = {
  nothing: { isKept: true, step: () => Promise.resolve() },
  "the mirror's reboot": { isKept: false, step: () => pair.b.powerOff() },
  "a confirmed write": {
    isKept: false,
    step: () => writeFile(pair.a.file("late"), "late", { flush: true }),
  },
  "a write that only the old owner has": {
    isKept: false,
    step: async () => {
      await pair.b.powerOff();
      const before = statSync(imageOf(pair.a.folders)).mtimeMs;
      pair.write("held");
      await expect.poll(() => statSync(imageOf(pair.a.folders)).mtimeMs).not.toBe(before);
    },
  },
};

test.each(Object.entries(HANDOVERS))(
  "after a switch with %s between, the old owner gets what it lacks",
  async (_between, { isKept, step }) => {
    (await mirrored()).child.kill("SIGKILL");
    await flushForHandover(pair.a.folders, new AbortController().signal);
    await step();
    await pair.mountOn(pair.b);
    await pair.write("next").goesOn();
    await pair.recruit();
    expect(pair.a.wasKept).toEqual([isKept]);
    await expectEqualImages();
  },
);

test("an owner that has gone on alone shares no checkpoint with its last mirror", async () => {
  const writer = await mirrored();
  pair.drop();
  await expect.poll(() => observeLink(pair.a.folders)).toBeNull();
  await writer.goesOn();
  writer.child.kill("SIGKILL");
  await flushForHandover(pair.a.folders, new AbortController().signal);
  await pair.mountOn(pair.a);
  await pair.recruit();
  expect(pair.b.wasKept).toEqual([false, false]);
  await expectEqualImages();
});

const BREAKS: Readonly<Record<string, () => void>> = {
  "the mirror's server is killed": () => signal(pair.b, "server/live", "SIGKILL"),
  "the mirror's server is told to end": () => signal(pair.b, "server/live", "SIGTERM"),
  "the mirror's server freezes": () => signal(pair.b, "server/live", "SIGSTOP"),
  "the owner's relay is killed": () => signal(pair.a, "path/link/live", "SIGKILL"),
};

test.each(Object.keys(BREAKS))("if %s, writes wait until the mirror is dropped", async (fault) => {
  const writer = await mirrored();
  await Promise.all([pair.a.stop(), pair.b.stop()]);
  BREAKS[fault]?.();
  // A signal takes a moment to end the connection.
  await expect.poll(() => observeLink(pair.a.folders)?.isCut).toBe(!fault.endsWith("freezes"));
  await expectHeld(writer);

  pair.send(pair.a);
  expect(await pair.result()).toMatchObject({ mirror: "link-lost" });
  await expectHeld(writer);
  pair.drop();
  await writer.goesOn();

  await pair.recruit();
  expect(pair.b.wasKept).toEqual([false, true]);
  await expectEqualImages();
});

test("an error of the mirror's disk reaches no task, and confirms no write", async () => {
  const writer = await mirrored();
  const shell = groupOf(pair.b, "server/live");
  const pid = readFileSync(`/proc/${shell}/task/${shell}/children`, "utf8").trim();
  const failing = ["-f", "-p", pid, "-e", "fdatasync", "-e", "inject=fdatasync:error=EIO:when=1"];
  const tracer = execFile("strace", [...failing, "-o", "/dev/null"]);
  try {
    expect(await pair.result(pair.b)).toMatchObject({
      mirror: "image-lost",
      failure: { message: expect.stringContaining("Input/output error") },
    });
    await expectHeld(writer);
  } finally {
    tracer.kill();
  }
  pair.drop();
  await writer.goesOn();
});

test("writes go on while neither node runs, and new processes keep the link", async () => {
  const writer = await mirrored();
  await Promise.all([pair.a.stop(), pair.b.stop()]);
  await writer.goesOn();
  pair.send(pair.a, pair.b);
  const link = (): Promise<unknown> | undefined => pair.a.keeper?.inTurn(async (it) => it.link);
  expect(await link()).toMatchObject({ state: "synced" });
  await writer.goesOn();
  await expectEqualImages();
});

test.each(["path/daemon", "path/fuse"])("the end of %s confirms nothing more", async (helper) => {
  const writer = await mirrored();
  const ended = once(writer.child, "close");
  signal(pair.a, helper, "SIGKILL");
  expect(await pair.result()).toMatchObject({ mirror: "mount-lost" });
  expect(await ended).toEqual([1, null]);
  await pair.mountOn(pair.b);
  expect(await lastLine("log")).toBeGreaterThanOrEqual(writer.confirmed);
});

test("after a loss of power, the owner does not mount again by itself", async () => {
  await mirrored();
  await pair.a.powerOff();
  pair.send(pair.a);
  expect(await pair.result()).toMatchObject({ mirror: "mount-lost" });
  expect(pair.a.keeper?.isServing).toBe(false);
});

test("a mirror whose disk has gone back in time says so, and gets all data anew", async () => {
  await mirrored();
  await pair.b.powerOff();
  await writeNote(pair.b.folders, { epoch: 1, checkpoint: "0123" });
  pair.send(pair.b);
  expect(await pair.result(pair.b)).toMatchObject({ mirror: "image-lost" });
  pair.drop();
  await pair.recruit();
  expect(pair.b.wasKept).toEqual([false, false]);
});

test("an image from the time of a catch-up does not pass as whole", async () => {
  const notes: Note[] = [];
  const peer = pair.b.peer.bind(pair.b);
  pair.b.peer = (...call) => {
    const real = peer(...call);
    const checkpoint = async (name: string): Promise<void> => {
      notes.push(await readNote(pair.b.folders));
      await real.checkpoint(name);
    };
    return { ...real, checkpoint };
  };
  await mirrored();
  expect(notes.map(({ isTorn }) => isTorn)).toEqual([true, true]);
  await pair.b.powerOff();
  await writeNote(pair.b.folders, { ...notes[1] });
  pair.send(pair.b);
  expect(await pair.result(pair.b)).toMatchObject({ mirror: "image-lost" });
});

test("an owner keeps its image if a recovered log knows no mount of it", async () => {
  const { folders, keeper } = pair.a;
  const epoch = 3 * LOST_EPOCHS;
  keeper?.update({ ...pair.orderOf(pair.a), id: "lost", epoch, wholeEpoch: 0, isMounted: false });
  await expect.poll(() => pair.a.results.get("lost")).toEqual({ mirror: "mounted" });
  expect(statSync(`${folders.disk}.before-recovery-${epoch}`).blocks).toBeGreaterThan(0);
});

test("the file system grows on both disks while it is written", async () => {
  const writer = await mirrored();
  const sizeBytes = async (): Promise<number> => {
    const { blocks, bsize } = await statfs(pair.a.file(""));
    return blocks * bsize;
  };
  const before = await sizeBytes();
  await run("fallocate", [`--length=${before - 200 * MIB}`, pair.a.file("large")]);
  await expect.poll(sizeBytes).toBeGreaterThan(before + 200 * MIB);
  expect((await readNote(pair.b.folders)).reservedBytes).toBeGreaterThan(await sizeBytes());
  await writer.goesOn();
});

test("a file that nobody flushes reaches the mirror", async () => {
  await pair.recruit();
  const text = randomUUID();
  await writeFile(pair.a.file("upload"), text);
  // Linux itself would write it only after 30 seconds.
  const search = `head --bytes=64M "$0" | grep --count --text "$1" || true`;
  const count = async (): Promise<string> =>
    (await run("sh", ["-c", search, imageOf(pair.b.folders), text])).stdout.trim();
  await expect.poll(count, { timeout: 25_000, interval: 500 }).toBe("1");
});

test("the image can be mounted without orch", async () => {
  const writer = await mirrored();
  await pair.a.powerOff();
  await pair.b.powerOff();
  const script = `mount -o loop,nouuid "$0" /mnt; tail -n 1 /mnt/log`;
  const { stdout } = await run("unshare", [
    "--mount",
    "sh",
    "-ec",
    script,
    imageOf(pair.b.folders),
  ]);
  expect(Number(stdout)).toBeGreaterThanOrEqual(writer.confirmed);
});
