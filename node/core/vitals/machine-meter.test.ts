import { expect, test } from "vitest";
import { MachineMeter, SYMPTOM_LIMITS } from "./machine-meter.ts";

const WELL = {
  ownCpuMs: 0,
  stealPercent: 0,
  memoryPressurePercent: 0,
  flushMs: 0,
  isReadOnly: false,
  segments: { sent: 0, resent: 0 },
  links: new Map(),
};

/** After a quiet minute, the process pauses so often. Returns the worst stall. */
function worstStall(pauses: number, pauseMs: number, ownCpuMs: number): number {
  const meter = new MachineMeter(0);
  let [now, worst] = [0, 0];
  while (now < 60_000) {
    meter.tick((now += 100));
    if (now % 1_000 === 0) meter.measured(WELL, now);
  }
  for (let pause = 0; pause < pauses; pause++) {
    const [stall] = meter.measured({ ...WELL, ownCpuMs }, (now += pauseMs));
    worst = Math.max(worst, stall?.value ?? 0);
  }
  return worst;
}

test.for([
  ["one long pause", 1, 60_000, 0, false],
  ["its own work", 30, 1_000, 900, false],
  ["its own work on a busy machine", 30, 1_000, 120, false],
  ["3 % of a core", 30, 1_000, 30, true],
] as const)("a process that is late for %s", ([, pauses, pauseMs, ownCpuMs, isSick]) => {
  expect(worstStall(pauses, pauseMs, ownCpuMs) >= SYMPTOM_LIMITS.stall).toBe(isSick);
});

test.for([
  [1_200, false],
  [4_000, true],
] as const)("a disk that takes %i ms from the start is a symptom: %s", ([flushMs, isSymptom]) => {
  const meter = new MachineMeter(0);
  const found = Array.from({ length: 60 }, (_, s) =>
    meter.measured({ ...WELL, flushMs }, 1_000 * s),
  );
  expect(found.at(-1)?.some(({ kind }) => kind === "flush")).toBe(isSymptom);
});

test("a calm moment after a long symptom does not make the usual value a symptom", () => {
  const meter = new MachineMeter(0);
  let now = 0;
  const hasSymptomAfter = (seconds: number, stealPercent: number): boolean =>
    Array.from({ length: seconds }, () => meter.measured({ ...WELL, stealPercent }, (now += 1_000)))
      .at(-1)
      ?.some(({ kind }) => kind === "steal") === true;
  expect(hasSymptomAfter(60, 45)).toBe(false);
  expect(hasSymptomAfter(600, 80)).toBe(true);
  expect(hasSymptomAfter(2, 5)).toBe(false);
  expect(hasSymptomAfter(60, 45)).toBe(false);
});
