import { setImmediate as turn } from "node:timers/promises";
import { expect, test } from "vitest";
import { DiskProbe } from "./disk-probe.ts";

/** Probes for some seconds. Each probe takes the next time, or fails with the next code. */
async function probed(
  answers: readonly (number | string)[],
  seconds: number,
  kibPerS = 0,
  burstKib = 0,
) {
  let [nowMs, probes, writes, worstMs, ended] = [0, 0, 0, 0, 0];
  let open = { endMs: Infinity, end: (): void => {} };
  const probe = new DiskProbe({
    flushIn: (_, mayWrite) =>
      new Promise((end, fail) => {
        const answer = answers[probes++] ?? 0;
        writes += Number(mayWrite);
        if (typeof answer === "string") fail(Object.assign(new Error(), { code: answer }));
        else
          open = {
            endMs: nowMs + answer,
            end: () => {
              ended++;
              end();
            },
          };
      }),
    workKibOf: () => Promise.resolve((kibPerS * nowMs) / 1_000 + burstKib * ended),
    hasPressure: () => kibPerS > 0,
    nowMs: () => nowMs,
  });
  probe.folders = ["/data"];
  for (; nowMs < 1_000 * seconds; nowMs += 500) {
    if (nowMs % 1_000 === 0) void probe.probe();
    if (nowMs >= open.endMs) open.end();
    await turn();
    worstMs = Math.max(worstMs, probe.flushMs);
  }
  return { worstMs, probes, writes, flushMs: probe.flushMs, isReadOnly: probe.isReadOnly };
}

test.for([
  ["one slow write", [8_000], 0, 0],
  ["two slow writes", [3_000, 0, 3_000], 0, 3_000],
  ["a write that hangs", [11_500], 0, 11_000],
  ["slow writes to a busy disk", [3_000, 3_000, 3_000], 5_000, 0],
  ["a write that hangs on a busy disk", [20_000], 5_000, 0],
] as const)("%s, and then a recovery", async ([, answers, kibPerS, worstMs]) => {
  const found = await probed(answers, 40, kibPerS);
  expect(found).toMatchObject({ worstMs, flushMs: 0 });
});

test("a stall counts, although the disk catches up at its end", async () => {
  expect((await probed([3_500, 3_500], 20, 0, 50_000)).worstMs).toBe(3_000);
});

test("a healthy disk is probed every five seconds, without a write", async () => {
  expect(await probed([], 60)).toMatchObject({ probes: 12, writes: 0 });
});

test.for([
  [["EROFS", "EROFS"], true],
  [[0, "EIO"], true],
  [["EROFS", 0], false],
  [[0, "ENOSPC"], false],
] as const)("after %j, the disk is read-only: %s", async ([answers, isReadOnly]) => {
  expect((await probed(answers, 8)).isReadOnly).toBe(isReadOnly);
});

test("the delays of a busy process do not add up to a slow disk", async () => {
  let nowMs = 0;
  const probe = new DiskProbe({
    flushIn(_folder, _mayWrite, lap) {
      for (let call = 0; call < 10; call++) {
        nowMs += 300;
        lap();
      }
      return Promise.resolve();
    },
    workKibOf: () => Promise.resolve(0),
    hasPressure: () => true,
    nowMs: () => nowMs,
  });
  probe.folders = ["/data"];
  for (let round = 0; round < 5; round++) await probe.probe();
  expect(probe.flushMs).toBe(300);
});
