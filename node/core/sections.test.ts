import { describe, expect, it } from "vitest";
import { present } from "../../lib/assert.ts";
import { Worker } from "../../runtime/worker/worker.ts";
import { idOf, serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { applySections, nothingSent, sectionsFor } from "./sections.ts";

const NOW = 1_000_000;

describe("the sections of an update", () => {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  cluster.put("web", serviceSpec("front"));
  cluster.settle();
  const { id: task, node } = cluster.task("web", "front", 1);
  const idle = node === idOf("a") ? "b" : "a";
  const record = (name: string) =>
    present(cluster.state.nodes.get(idOf(name)), "the node was admitted");

  it("are all there in a full update, also those without rows", () => {
    const tasks = { upsert: [], remove: [] };
    expect(
      sectionsFor(
        nothingSent(),
        record(idle),
        { state: cluster.state, holdsStop: () => false },
        true,
      ),
    ).toEqual({ tasks });
    expect(
      sectionsFor(
        nothingSent(),
        record(idle),
        { state: cluster.state, holdsStop: () => false },
        false,
      ),
    ).toBeNull();
  });

  it("replace the worker's rows in a full update, but a section that is left out changes nothing", () => {
    const worker = new Worker({ memory: null, leaseUntilMs: 0 });
    const busy = record(idle === "a" ? "b" : "a");
    const all = present(
      sectionsFor(nothingSent(), busy, { state: cluster.state, holdsStop: () => false }, true),
      "it has a task",
    );
    applySections(worker, { full: true, ...all }, NOW);
    expect(worker.assignments.map((assignment) => assignment.task)).toEqual([task]);
    expect(applySections(worker, { full: true }, NOW)).toEqual([]);
    expect(worker.assignments).toHaveLength(1);
    applySections(worker, { full: true, tasks: { upsert: [], remove: [] } }, NOW);
    expect(worker.assignments).toEqual([]);
  });
});
