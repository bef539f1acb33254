import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { serviceSpec, TestCluster } from "../fixtures/cluster.ts";
import { lostSteps } from "./lost-steps.ts";

const NEVER = { condition: "none", delayMs: 0, maxAttempts: null, windowMs: 5000 } as const;
const NEED = {
  service: "migrate",
  condition: "completed",
  isRequired: true,
  restarts: false,
} as const;

test.for([1, 2, 3])(
  "the user restarts a step that %i forced leaves have stopped, and its dependents start",
  (leaves) => {
    const cluster = new TestCluster();
    const step = () => cluster.task("j", "migrate", 1);
    const found = () => lostSteps(cluster.state, present(cluster.state.jobs.get("j"), "the job"));
    const rest = (): void => {
      for (let round = 0; round < 5; round++) {
        cluster.now += 100_000;
        cluster.pass();
      }
    };
    cluster.admit("a", "b", "c", "d", "e");
    cluster.put(
      "j",
      serviceSpec("migrate", { restart: NEVER }),
      serviceSpec("app", { dependsOn: [NEED] }),
    );
    for (let leave = 0; leave < leaves; leave++) {
      rest();
      cluster.report(step(), "running", { startedAtMs: cluster.now });
      const { id, node } = step();
      cluster.apply({ kind: "node-leave", node: present(node, "it is placed"), force: true });
      expect(found()).toEqual([]);
      cluster.report(step(), "stopped");
      rest();
      expect(found().map((task) => task.id)).toEqual([id]);
      cluster.apply({ kind: "task-restart", task: id });
    }
    cluster.settle();
    cluster.report(step(), "complete", { exitCode: 0 });
    rest();
    expect(cluster.task("j", "app", 1).released).not.toBeNull();
  },
);
