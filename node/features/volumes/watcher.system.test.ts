import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { placeOf } from "../../../runtime/data/places.ts";
import { sightsOf, writeMark } from "../../../runtime/data/sights.ts";
import type { DataReport, OrderOf } from "../../../state/data/records.ts";
import { taskId } from "../../../state/ids.ts";
import { specOf } from "../../../test/compliance/engine.ts";
import { MOUNT } from "../../../test/fixtures/data-cluster.ts";
import { dataDisk, shell } from "../../../test/fixtures/data-disk.ts";
import { Watcher } from "./watcher.ts";

/** The folder `disk/live` has files and the mark 3, and a watch expects that. */
async function setUp() {
  const { root, host } = dataDisk();
  shell(
    root,
    "mkdir -p disk/live; mount -t tmpfs -o size=8m none disk; mkdir disk/live; touch disk/live/f",
  );
  const live = join(root, "disk/live");
  const part = { kind: "path", id: `j:${live}.1`, path: live } as const;
  const own = await placeOf(host, part);
  await writeMark(own, 3);
  const expected = { parts: await sightsOf([own]) };
  const terms = { mayMark: true, wasCaptured: true, isCramped: false };
  const watch: OrderOf<"watch"> = {
    kind: "watch",
    id: "1",
    operation: "watch",
    parts: [part],
    expected,
    ...terms,
  };
  const [file, reports] = [join(root, "watches.json"), [] as DataReport[]];
  const start = (): Watcher => {
    const watcher = new Watcher({
      host,
      file,
      report: (report) => reports.push(report),
      log: expect.unreachable,
    });
    onTestFinished(async () => {
      watcher.update(null);
      await watcher.saved();
    });
    return watcher;
  };
  const volumes = [{ kind: "bind", source: live, target: "/data", ...MOUNT }] as const;
  const container = specOf({ image: null, commands: { forever: [] } }, taskId("t"), {
    job: "j",
    volumes,
  });
  const change = (script: string) => shell(root, `mark="${own.store}/mark"; ${script}`);
  return { watch, file, reports, start, container, change };
}

test.each([
  ["older", 'printf 2 > "$mark"', 'printf 3 > "$mark"'],
  ["empty", "mv disk/live disk/old; mkdir disk/live", "rmdir disk/live; mv disk/old disk/live"],
  [
    "unmounted",
    "mkdir away; mount --bind disk away; umount disk; touch disk/live/f",
    "mount --bind away disk",
  ],
] as const)(
  "data that is %s after a restart gets no container until it is back",
  async (found, harm, mend) => {
    const { watch, file, reports, start, container, change } = await setUp();
    const first = start();
    first.update([watch]);
    await first.check(container);
    await expect.poll(() => existsSync(file)).toBe(true);
    first.update(null);
    expect(reports).toEqual([]);
    change(harm);
    const second = start();
    await expect(second.check(container)).rejects.toHaveProperty("fault.details.break", found);
    expect(second.check({ ...container, job: "other" })).toBeNull();
    // The first orders of the manager get the news again.
    reports.length = 0;
    second.update([watch]);
    await expect.poll(() => reports.length).toBeGreaterThan(0);
    const expected = { ...watch.expected, break: found };
    second.update([{ ...watch, id: "2", expected }]);
    await expect(second.check(container)).rejects.toHaveProperty("fault.details.break", found);
    change(mend);
    await expect
      .poll(() => reports.at(-1))
      .toMatchObject({ order: "2", result: { sights: watch.expected.parts } });
    await second.check(container);
  },
);

test.each([
  ["a folder", "", { kind: "data" }],
  ["a single file", "rm -r disk/live; touch disk/live", { kind: "data" }],
  ["a pipe", "rm -r disk/live; mkfifo disk/live", { kind: "none" }],
  ["many files", "cd disk/live; seq 100000 | xargs touch", { kind: "large" }],
  [
    "a folder around a mount",
    "mkdir disk/live/m; mount -t tmpfs none disk/live/m",
    { kind: "refused", reason: expect.stringContaining("contains the mount point") },
  ],
])("a node reports its survey of %s", async (_what, script, survey) => {
  const { watch, reports, start, change } = await setUp();
  change(script);
  start().update([{ ...watch, expected: { parts: {} }, survey: null }]);
  await expect.poll(() => reports.at(-1)?.result?.survey, { timeout: 30_000 }).toEqual(survey);
});

test("a missing mark holds no task, and is reported before the node writes a new one", async () => {
  const { watch, reports, start, container, change } = await setUp();
  change("rm -r disk/.orch-store");
  const watcher = start();
  watcher.update([watch]);
  await watcher.check(container);
  const sights = reports[0]?.result?.sights ?? {};
  expect(Object.values(sights).map(({ mark }) => mark)).toEqual([undefined]);
  expect(change('cat "$mark" 2>/dev/null || echo none')).toContain("none");
  watcher.update([{ ...watch, id: "2", expected: { parts: sights } }]);
  await watcher.check(container);
  expect(change('cat "$mark"')).toBe("0");
});

test("a node says when its disk is almost full, and when it has room again", async () => {
  const { watch, reports, start, container, change } = await setUp();
  const watcher = start();
  watcher.update([watch]);
  await watcher.check(container);
  change("fallocate -l 7500K disk/filler");
  await expect.poll(() => reports.at(-1)?.result?.isCramped).toBe(true);
  watcher.update([{ ...watch, id: "2", isCramped: true }]);
  change("rm disk/filler");
  await expect
    .poll(() => reports.at(-1))
    .toMatchObject({ order: "2", result: { isCramped: false } });
});

test("a node says how much a full disk lacks, and when that has fallen", async () => {
  const { watch, reports, start, container, change } = await setUp();
  const watcher = start();
  watcher.update([{ ...watch, shortageBytes: 0 }]);
  await watcher.check(container);
  change("fallocate -l 7500K disk/filler");
  await expect.poll(() => reports.at(-1)?.result?.shortageBytes).toBeGreaterThan(102_400);
  const shortageBytes = reports.at(-1)?.result?.shortageBytes ?? 0;
  watcher.update([{ ...watch, id: "2", isCramped: true, shortageBytes }]);
  change("truncate -s 7400K disk/filler");
  await expect
    .poll(() => reports.at(-1)?.result)
    .toMatchObject({ isCramped: true, shortageBytes: shortageBytes - 102_400 });
});

test("a node says that its disk fills fast, before it is almost full", async () => {
  const { watch, reports, start, container, change } = await setUp();
  const watcher = start();
  watcher.update([watch]);
  await watcher.check(container);
  const write = () => {
    change("head -c 100K /dev/zero >> disk/filler");
    return reports[0]?.result;
  };
  await expect.poll(write, { interval: 100, timeout: 30_000 }).toBeDefined();
  expect(reports[0]?.result).toMatchObject({ isFilling: true, isCramped: false });
});
