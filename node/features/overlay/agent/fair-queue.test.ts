import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { FairQueue, MAX_WAITING } from "./fair-queue.ts";

test("a flood delays other callers by one piece of work, and only its own work is dropped", async () => {
  const [queue, flooder] = [new FairQueue(), {}];
  const done: string[] = [];
  for (let n = 0; n < MAX_WAITING * 2; n++) queue.add(flooder, () => done.push("flood"));
  queue.add({}, () => done.push("other"));
  for (let n = 0; n < MAX_WAITING * 2; n++) await nextTurn();
  expect(done.indexOf("other")).toBe(1);
  expect(done).toHaveLength(MAX_WAITING + 1);
  queue.add(flooder, () => done.push("later"));
  await nextTurn();
  expect(done.at(-1)).toBe("later");
});
