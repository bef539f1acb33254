import { expect, test } from "vitest";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { threeNodes, onNode } from "../../../test/fixtures/host-paths.ts";

test.each(["a report", "the loss of its node"])(
  "a task's code goes when %s replaces its message",
  (cause) => {
    const cluster = threeNodes();
    cluster.put("shop", serviceSpec("web", onNode("b")));
    cluster.pass();
    const task = cluster.task("shop", "web", 1);
    cluster.report(task, "preparing", { code: "pulling", message: "downloads" });
    expect(cluster.state.tasks.get(task.id)?.code).toBe("pulling");
    if (cause === "a report") cluster.report(task, "running");
    else cluster.liveness("b", "down");
    expect(cluster.state.tasks.get(task.id)).not.toHaveProperty("code");
  },
);
