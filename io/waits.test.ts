import { expect, test } from "vitest";
import { pause, pollUntil, within } from "./waits.ts";

test("a pause lasts until its signal aborts, and then does not fail", async () => {
  const stopped = new AbortController();
  const paused = pause(3_600_000, stopped.signal).then(() => "over");
  expect(await within(paused, 5)).toBeNull();
  stopped.abort();
  expect(await within(paused, 3_600_000)).toBe("over");
});

test("polling ends at the first success", async () => {
  let polls = 0;
  expect(await pollUntil(() => Promise.resolve(++polls === 3), Infinity, 1)).toBe(true);
  expect(polls).toBe(3);
});

test("polling asks at least once, and gives up only after its limit", async () => {
  expect(await pollUntil(() => true, 0, 1)).toBe(true);
  const beganMs = performance.now();
  expect(await pollUntil(() => false, 20, 1)).toBe(false);
  expect(performance.now() - beganMs).toBeGreaterThanOrEqual(20);
});
