import { expect, test } from "vitest";
import { taskId } from "../../../state/ids.ts";
import type { ContainerStatus } from "../../engine.ts";
import { asGone, bareStatus, LastStatuses } from "./last-statuses.ts";

const TASK = taskId("1a-1");
const CREATED = bareStatus(TASK, "created");
const FIRST: ContainerStatus = { ...CREATED, state: "running", startedAtMs: 10 };
const FIRST_ENDED: ContainerStatus = { ...FIRST, state: "exited", exitCode: 137, finishedAtMs: 15 };
const SECOND: ContainerStatus = { ...FIRST, startedAtMs: 20 };
const UNLISTED = bareStatus(TASK, "gone");

function after(history: readonly ContainerStatus[]): LastStatuses {
  const statuses = new LastStatuses();
  for (const status of history) statuses.update(status);
  return statuses;
}

test.each([
  ["was removed while it ran", [FIRST, asGone(FIRST)]],
  ["was removed after its end", [FIRST, FIRST_ENDED, asGone(FIRST_ENDED)]],
  ["was left out of a list", [FIRST, UNLISTED]],
  ["ran again before its removal", [FIRST, { ...FIRST, startedAtMs: 17 }, UNLISTED]],
])("the current run ends if the engine returns with an old container that %s", (_, history) => {
  const statuses = after([...history, CREATED, SECOND]);
  const doubt = { task: TASK, before: SECOND, listed: bareStatus(TASK, "exited") };
  expect(statuses.resolve(doubt, FIRST_ENDED, 30)).toMatchObject({
    state: "exited",
    startedAtMs: SECOND.startedAtMs,
  });
});

test("a run that a list has left out is found again, and so is its end", () => {
  const statuses = after([FIRST, UNLISTED, CREATED]);
  expect([statuses.update(FIRST), statuses.update(FIRST_ENDED)]).toEqual([true, true]);
});

test("the runs of a task without a container are forgotten after many other removals", () => {
  const others = Array.from({ length: 1_000 }, (_, index) => ({
    ...FIRST,
    task: taskId(`2b-${index}`),
  })).flatMap((status) => [status, asGone(status)]);
  expect(after([FIRST, UNLISTED, ...others, SECOND]).update(FIRST_ENDED)).toBe(true);
  expect(after([FIRST, UNLISTED, SECOND, ...others]).update(FIRST_ENDED)).toBe(false);
});
