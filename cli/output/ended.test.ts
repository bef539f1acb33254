import { expect, test } from "vitest";
import { runningText } from "./ended.ts";

test("finished work is not counted, but a service that has ended is", () => {
  const running = { healthy: 2, desired: 2 };
  const complete = { healthy: 0, desired: 1, complete: 1 };
  expect(runningText([running, complete])).toBe("2/2");
  expect(runningText([running, complete, { ...complete, ended: 1 }])).toBe("2/3 (1 ended)");
});
