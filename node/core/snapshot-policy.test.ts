import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Follower, SnapshotPolicy } from "./snapshot-policy.ts";
import { RAFT_BOUNDS, SNAPSHOT_PATIENCE } from "./timing.ts";

/** A leader whose log grows by one entry in each step, and its only follower. */
class Leader {
  policy: SnapshotPolicy;
  appliedIndex = 1_000;
  base = 990;
  snapshot = { index: 1_000 };
  follower: Follower = { state: "snapshot", match: 0, next: 1_001, isActive: true };
  fetchedSteps = 0;

  constructor(keepEntries: number) {
    this.policy = new SnapshotPolicy({ snapshotEntries: 100, keepEntries, raft: RAFT_BOUNDS });
  }

  followers = () => [2];
  progressOf = () => this.follower;
  startOfLast = (last: number, count: number) => Math.max(this.base, last - count);

  step({ fetchSteps, entriesPerStep }: { fetchSteps: number; entriesPerStep: number }) {
    this.appliedIndex += 1;
    this.policy.applied(1);
    this.#follow(fetchSteps, entriesPerStep);
    if (!this.policy.isDue(this)) return;
    this.policy.begin(this, []);
    this.snapshot = { index: this.appliedIndex };
    this.base = Math.max(this.base, this.policy.keepAfter(this, this.appliedIndex));
  }

  #follow(fetchSteps: number, entriesPerStep: number) {
    const { follower } = this;
    const isCutOff = follower.state === "replicate" && follower.match < this.base;
    const isReplaced = follower.state === "snapshot" && follower.next <= this.snapshot.index;
    if (isCutOff || isReplaced) {
      Object.assign(follower, { state: "snapshot", next: this.snapshot.index + 1 });
      this.fetchedSteps = 0;
    } else if (follower.state === "replicate") {
      follower.match = Math.min(this.appliedIndex, follower.match + entriesPerStep);
    } else if (++this.fetchedSteps >= fetchSteps) {
      Object.assign(follower, { state: "replicate", match: follower.next - 1 });
    }
  }
}

test("a follower that is faster than the writes catches up, however long its fetch takes", async () => {
  const speeds = fc.record({
    fetchSteps: fc.integer({ min: 1, max: 3_000 }),
    entriesPerStep: fc.integer({ min: 2, max: 20 }),
  });
  await fc.assert(
    fc.property(speeds, fc.constantFrom(0, 10, 4_000), (speed, keepEntries) => {
      const leader = new Leader(keepEntries);
      for (let i = 0; i < 12_000; i++) leader.step(speed);
      expect(leader.follower.match).toBe(leader.appliedIndex);
      expect(leader.appliedIndex - leader.base).toBeLessThanOrEqual(100 + keepEntries);
    }),
    { seed: 1, numRuns: 30 },
  );
});

test.each([
  { who: "answers but stores nothing", isActive: true, most: 100 * (SNAPSHOT_PATIENCE + 1) },
  { who: "is away", isActive: false, most: 110 },
])("the log stays limited beside a follower that $who", ({ isActive, most }) => {
  const leader = new Leader(10);
  const stuck: Follower = { state: "replicate", match: 1_000, next: 1_001, isActive };
  leader.progressOf = () => stuck;
  let longest = 0;
  for (let i = 0; i < 5_000; i++) {
    leader.step({ fetchSteps: 1, entriesPerStep: 0 });
    longest = Math.max(longest, leader.appliedIndex - leader.base);
  }
  expect(longest).toBeLessThanOrEqual(most);
});
