import { expect, test } from "vitest";
import { PullProgress } from "../../runtime/docker/images/pull-progress.ts";
import { jobView, taskView } from "../../test/fixtures/views.ts";
import { serviceLines } from "./service-lines.ts";

const waiting = jobView({ status: "pending" }, { running: 0, healthy: 0 });

test("a line counts the tasks of its service, and says why one waits", () => {
  const pending = taskView({ state: "pending", node: null, message: "no node has 64 CPUs" });
  expect(serviceLines(jobView(), [taskView()])).toEqual([{ key: "web", text: "1/1 running" }]);
  expect(serviceLines(waiting, [pending])).toEqual([
    { key: "web", text: "0/1 running: no node has 64 CPUs" },
  ]);
});

test("the slowest pull gives the line its bytes and its bar", () => {
  const pull = new PullProgress();
  const progressDetail = { current: 3 * 2 ** 20, total: 2 ** 30 };
  pull.add(JSON.stringify({ id: "a", status: "Already exists" }));
  pull.add(JSON.stringify({ id: "b", status: "Downloading", progressDetail }));
  const tasks = [
    taskView({
      state: "preparing",
      code: "pulling",
      nodeName: "n1",
      message: "pulls a:1: 2 of 2 layers, 9.0 MiB",
    }),
    taskView({
      state: "preparing",
      code: "pulling",
      nodeName: "n2",
      message: `pulls a:1: ${pull.text}`,
    }),
  ];
  expect(serviceLines(waiting, tasks)).toEqual([
    { key: "web", text: "n2 pulls a:1: 1 of 2 layers", doneBytes: 3 * 2 ** 20, fraction: 0.5 },
  ]);
});
