import { expect, test } from "vitest";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { pinnedTo } from "../../../test/fixtures/node-names.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { SESSION_BEAT_MS } from "../timing.ts";

/** A worker that gets a new task after each `gapMs`, and misses the first `lost` updates. */
function busyWorker(gapMs: number, lost: number) {
  const { world, a: manager } = NodeWorld.founded();
  const worker = world.join("b", manager, { mayVote: false });
  world.pass(3_000);
  const updates: { full: boolean }[] = [];
  world.lose = ({ to, message }) =>
    to === worker.id && message.kind === "session-update" && updates.push(message) <= lost;
  const jobs = Math.ceil((5 * SESSION_BEAT_MS) / gapMs);
  for (let job = 0; job < jobs; job++) {
    manager.write(jobPut(`j${job}`, serviceSpec("s", pinnedTo("b"))), `put ${job}`);
    world.pass(gapMs);
  }
  const fullUpdates = updates.filter(({ full }) => full).length;
  return { missing: jobs - worker.node.worker.assignments.length, fullUpdates };
}

test.each([200, 700, 1_500])("a lost update is made good while one follows each %i ms", (gapMs) => {
  expect(busyWorker(gapMs, 1).missing).toBe(0);
  expect(busyWorker(gapMs, 2).missing).toBe(0);
});

test("a worker that keeps up gets no full update", () => {
  expect(busyWorker(200, 0)).toEqual({ missing: 0, fullUpdates: 0 });
});
