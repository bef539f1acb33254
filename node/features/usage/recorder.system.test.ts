import {
  appendFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { taskId } from "../../../state/ids.ts";
import { type Sources, UsageRecorder } from "./recorder.ts";
import { hourOf, type Kind, MINUTE_MS } from "./table.ts";

/* A recorder with a real folder, whose time the test moves. */

const START = 30_000_000;
const NO_TRAFFIC = { networkRxBytesPerS: null, networkTxBytesPerS: null };
const NO_BYTES = { networkRxBytes: null, networkTxBytes: null, processes: 1, memoryLimitBytes: 0 };

let folder = "";
let minute = START;
let cpuMilli = 0;
let engineWorks = true;
let said: string[] = [];

beforeEach(() => {
  folder = join(mkdtempSync(join(tmpdir(), "orch-usage-")), "usage");
  [minute, cpuMilli, engineWorks, said] = [START, 100, true, []];
  return () => rmSync(join(folder, ".."), { recursive: true });
});

const SOURCES: Sources = {
  self: "a",
  dateMs: () => minute * MINUTE_MS,
  steadyMs: () => minute * MINUTE_MS,
  machines: () => [
    {
      node: "a",
      ageMs: 0,
      usage: { cpuMilli, memoryMib: 1, diskMib: 1, load1Milli: 0, ...NO_TRAFFIC },
    },
  ],
  holdsLog: () => true,
  tasks: () => [{ task: "1-0", service: "shop.web" }],
  measure: async () => {
    if (!engineWorks) throw new Error("The engine is down");
    const figures = { atMs: 0, cpuMs: minute * 600, memoryBytes: 2 ** 20, ...NO_BYTES };
    return [{ task: taskId("1-0"), ...figures, blockReadBytes: null, blockWriteBytes: null }];
  },
  routeCounts: () => ({ counts: [], atMs: 0 }),
};

async function start(
  sources = SOURCES,
): Promise<{ recorder: UsageRecorder; stop: () => Promise<void> }> {
  const recorder = new UsageRecorder(sources, folder, (line) => said.push(line));
  const stop = recorder.start();
  onTestFinished(async () => stop().then(() => rmSync(folder, { recursive: true, force: true })));
  await recorder.prepare("node", false);
  await recorder.look();
  return { recorder, stop };
}

async function pass(recorder: UsageRecorder, minutes: number): Promise<void> {
  for (let n = 0; n < minutes; n++) {
    minute += 1;
    await recorder.look();
  }
}

/** The minutes that have a row, counted from the start. */
function minutesOf({ table }: UsageRecorder, kind: Kind): readonly number[] {
  const span = { from: START, step: 1, steps: minute - START + 1, last: minute };
  return table.steps(kind, kind === "node" ? "a" : "shop.web", span).map(([index]) => index);
}

function upTo(count: number): readonly number[] {
  return Array.from({ length: count }, (_, at) => at);
}

test("a killed node loses at most five quiet minutes, and none under strain", async () => {
  const { recorder } = await start();
  await pass(recorder, 9);
  expect(minutesOf((await start()).recorder, "service")).toEqual(upTo(5));
  cpuMilli = 1e6;
  await pass(recorder, 3);
  expect(minutesOf((await start()).recorder, "service")).toEqual(upTo(12));
});

test("a node that stops saves its last minute, and the time without it is a gap", async () => {
  const { recorder, stop } = await start();
  await pass(recorder, 2);
  await stop();
  minute += 3;
  const { recorder: next } = await start();
  await pass(next, 1);
  expect(minutesOf(next, "node")).toEqual([0, 1, 2, 5]);
});

test("an engine that fails leaves a gap in the services only", async () => {
  const { recorder } = await start();
  for (const works of [true, false, true]) {
    engineWorks = works;
    await pass(recorder, 1);
  }
  const span = { from: START, step: 1, steps: 3, last: minute };
  expect(recorder.table.steps("service", "shop.web", span)).toEqual([
    [0, 1, 10, 1, 1],
    [2, 1, 10, 1, 1],
  ]);
  expect(minutesOf(recorder, "node")).toEqual(upTo(3));
});

test("a task that moves away after a peek is not in that minute", async () => {
  let isHere = true;
  const measure: Sources["measure"] = async (tasks) => (isHere ? SOURCES.measure(tasks) : []);
  let aheadMs = 0;
  const steadyMs = (): number => SOURCES.steadyMs() + aheadMs;
  const { recorder } = await start({ ...SOURCES, measure, steadyMs });
  aheadMs = 20_000;
  await recorder.prepare("service", true);
  expect(minutesOf(recorder, "service")).toEqual([0]);
  isHere = false;
  await pass(recorder, 1);
  expect(minutesOf(recorder, "service")).toEqual([]);
});

test("a proxy that does not answer leaves a gap, and no zeros", async () => {
  const counts = [{ route: "a", requests: 1, errors: 0, buckets: [1] }];
  const routeCounts = () => ({ counts, atMs: Math.min(minute, START + 2) * MINUTE_MS });
  const { recorder } = await start({ ...SOURCES, routeCounts });
  await pass(recorder, 4);
  const span = { from: START, step: 1, steps: 4, last: minute };
  expect(recorder.table.steps("proxy", "", span).map(([index]) => index)).toEqual([0, 1]);
});

test("a full disk loses nothing, and is noted once", async () => {
  const { recorder } = await start();
  const file = join(folder, `${hourOf(START)}.jsonl`);
  mkdirSync(folder);
  symlinkSync("/dev/full", file);
  await pass(recorder, 12);
  expect(said).toEqual([expect.stringContaining("ENOSPC")]);
  expect(minutesOf(recorder, "service")).toEqual(upTo(12));
  rmSync(file);
  await pass(recorder, 1);
  expect(minutesOf((await start()).recorder, "service")).toEqual(upTo(13));
});

test("an hour that cannot be saved does not make the one before it grow", async () => {
  const { recorder } = await start();
  mkdirSync(folder);
  symlinkSync("/dev/full", join(folder, `${hourOf(START) + 1}.jsonl`));
  minute += 57;
  await pass(recorder, 8);
  const size = (): number => statSync(join(folder, `${hourOf(START)}.jsonl`)).size;
  const before = size();
  await pass(recorder, 10);
  expect([said.length, size()]).toEqual([1, before]);
});

test("damaged lines cost only themselves", async () => {
  const { recorder } = await start();
  await pass(recorder, 5);
  const damage = '\n["node","a",[[59,1]]]\n["node","a",[[60,1,1,1,1]]]\n\0\0["service","shop.w';
  appendFileSync(join(folder, `${hourOf(START)}.jsonl`), damage);
  await pass(recorder, 5);
  minute += 60;
  expect(minutesOf((await start()).recorder, "node")).toEqual(upTo(10));
});

test("the folder keeps a day", async () => {
  const { recorder } = await start();
  for (let hour = 0; hour < 40; hour++) {
    minute += 55;
    await pass(recorder, 5);
  }
  expect(readdirSync(folder)).toHaveLength(25);
});
