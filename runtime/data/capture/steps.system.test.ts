import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { sendSignal } from "../../../io/signals.ts";
import { present } from "../../../lib/assert.ts";
import {
  captureOrder,
  dataDisk,
  describeTree,
  ODD_FILES,
  shell,
  WORK,
} from "../../../test/fixtures/data-disk.ts";
import { ownerOf } from "../../../test/fixtures/owner.ts";
import { need } from "../../../test/needs/need.ts";
import { startShim } from "../../process/shim.ts";
import { changedSinceGeneration, changedSinceMark, listingOf, markLive } from "../changes.ts";
import { thisMoment } from "../listing.ts";
import type { Place } from "../places.ts";
import { confined } from "../rsync.ts";
import { captureFolder, dataIn } from "../store.ts";
import { runTool } from "../tools.ts";
import { capture } from "./client.ts";

const copyOf = (place: Place): string => dataIn(captureFolder(place));

/** Young files are always compared, which would hide a change that goes unnoticed. */
async function untilSettled(path: string): Promise<void> {
  await expect.poll(() => Date.now() - statSync(path).ctimeMs).toBeGreaterThan(2_100);
}

function namesIn(list: string | null): string[] {
  return readFileSync(present(list, "changes are known"), "latin1")
    .split("\0")
    .slice(0, -1)
    .toSorted();
}

test.each(["ext4", "xfs"] as const)(
  "a capture on %s follows changes that keep size and mtime",
  async (type) => {
    const { root, host, place } = dataDisk(type);
    shell(root, `mkdir live; cd live; ${ODD_FILES}; ln hard twin; echo old > ../file`);
    const [folder, file] = [await place("live"), await place("file")];
    await untilSettled(file.live);
    const take = (operation: string): Promise<unknown> =>
      capture(host, captureOrder(operation, folder, file), WORK);
    expect(await take("a")).toMatchObject({ generation: "a" });
    expect(describeTree(copyOf(folder))).toBe(describeTree(folder.live));
    expect(statSync(join(copyOf(folder), "sparse")).blocks).toBeLessThan(1_000);
    expect(statSync(folder.store).mode & 0o777).toBe(0o700);
    await markLive(folder, "m", WORK.signal);
    shell(
      folder.live,
      String.raw`cp -p hard split; mv split hard; mv one x; mv two one; mv x two; rm fifo
    for name in ../file hard owned new* "$(printf '\377\376')"; do
      touch -r "$name" ../time; printf new 1<> "$name"; touch -r ../time "$name"
    done`,
    );
    await untilSettled(folder.live);
    expect(await take("b")).toMatchObject({ generation: "b" });
    expect(describeTree(copyOf(folder))).toBe(describeTree(folder.live));
    expect(readFileSync(copyOf(file), "utf8")).toBe("new\n");
    const changed = [
      "hard",
      "new\nline",
      "one/f",
      "owned",
      "twin",
      "two/f",
      "two/hard",
      "\u00FF\u00FE",
    ];
    expect(namesIn(await changedSinceGeneration(folder, "a", WORK.signal))).toEqual(changed);
    expect(namesIn(await changedSinceMark(folder, "m", WORK.signal))).toEqual(changed);
    expect(namesIn(await changedSinceGeneration(file, "a", WORK.signal))).toEqual([""]);
    expect(await changedSinceGeneration(folder, "unknown", WORK.signal)).toBeNull();
    expect(await take("c")).toMatchObject({ generation: "b", pauseMs: 0 });
  },
);

test("a second write to a mapped page counts as a change", async () => {
  const { root, place } = dataDisk();
  need("python3");
  shell(root, "mkdir live; echo 0 > live/f");
  const code = `import mmap, os
m = mmap.mmap(os.open("live/f", os.O_RDWR), 0); m[0] = 1; print(flush=True); input(); m[0] = 2`;
  const writer = spawn("python3", ["-c", code], { cwd: root });
  onTestFinished(() => void writer.kill());
  await once(writer.stdout, "data");
  await untilSettled(join(root, "live/f"));
  const live = await place("live");
  await markLive(live, "m", WORK.signal);
  writer.stdin.end("\n");
  await once(writer, "exit");
  expect(namesIn(await changedSinceMark(live, "m", WORK.signal))).toEqual(["f"]);
});

test("a capture tells a changed folder from a missing one, and from one made anew", async () => {
  const { root, host, place } = dataDisk();
  const after = async (operation: string, script: string): Promise<unknown> => {
    shell(root, script);
    return (await capture(host, captureOrder(operation, await place("live")), WORK)).folders;
  };
  const first = await after("a", "mkdir live");
  expect(await after("b", "touch live/f")).toEqual(first);
  await expect(after("c", "rm -r live")).rejects.toHaveProperty("fault.details.missingPart");
  expect(await after("d", "mkdir live")).not.toEqual(first);
});

test("all files are compared after a reboot, a jump of the clock or a failure", async () => {
  const { root, host, place } = dataDisk();
  shell(root, "mkdir live; echo good > live/f");
  const live = await place("live");
  await untilSettled(join(live.live, "f"));
  await capture(host, captureOrder("0", live), WORK);
  for (const [i, change] of [{ boot: "other" }, { dateMs: 0 }, null].entries()) {
    shell(copyOf(live), "touch -r f ../time; echo evil > f; touch -r ../time f");
    const moment = JSON.stringify({ ...thisMoment(), ...change });
    if (change === null) shell(captureFolder(live), "rm seal");
    else writeFileSync(join(listingOf(live, String(i)), "moment"), moment);
    await capture(host, captureOrder(String(i + 1), live), WORK);
    expect(shell(copyOf(live), "cat f")).toBe("good\n");
  }
});

test("a link leads neither a read nor a write outside", async () => {
  const { root, host, place } = dataDisk();
  shell(root, 'mkdir live outside; echo theirs > outside/f; ln -s "$PWD/outside" live/sub');
  const live = await place("live");
  const read = await confined(live, ["cat", join(live.live, "sub/f")]);
  await expect(runTool(read, WORK.signal)).rejects.toThrow("symbolic links");
  await capture(host, captureOrder("a", live), WORK);
  shell(live.live, "rm sub; mkdir sub; echo ours > sub/f");
  await capture(host, captureOrder("b", live), WORK);
  expect(shell(root, "cat outside/f")).toBe("theirs\n");
  expect(describeTree(copyOf(live))).toBe(describeTree(live.live));
});

test("missing data and a full disk leave no capture", async () => {
  const { root, host, place } = dataDisk();
  const live = await place("live");
  const take = (): Promise<unknown> => capture(host, captureOrder("a", live), WORK);
  await expect(take()).rejects.toMatchObject({ fault: { code: "not-found" } });
  shell(root, "mkdir live; yes | head -c 30M > live/f");
  await expect(take()).rejects.toMatchObject({ fault: { code: "too-large" } });
  expect(existsSync(captureFolder(live))).toBe(false);
});

test("reflinks need no room for a second copy", async () => {
  const { root, host, place } = dataDisk("xfs");
  shell(root, "mkdir live; yes | head -c 140M > live/f");
  const { bytes } = await capture(host, captureOrder("a", await place("live")), WORK);
  expect(bytes?.["live"]).toBeGreaterThanOrEqual(140 * 2 ** 20);
});

test("a task without a container cannot be paused, so the capture is refused", async () => {
  const { root, host, place } = dataDisk();
  shell(root, "mkdir -p live node/runtime/1-0");
  const { pid } = await startShim({
    folder: join(host.folder, "1-0"),
    run: 1,
    owner: ownerOf("node-data-writer"),
    stopGraceMs: 0,
    procs: [],
    argv: ["/bin/sh", "-c", "exec /bin/sleep 100 > live/f"],
    cwd: root,
    environment: {},
  });
  onTestFinished(() => void sendSignal(-present(pid, "it runs"), "SIGKILL"));
  await expect.poll(() => existsSync(join(root, "live/f"))).toBe(true);
  await expect(capture(host, captureOrder("a", await place("live")), WORK)).rejects.toThrow(
    "Task 1-0",
  );
});
