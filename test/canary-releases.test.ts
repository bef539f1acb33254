import { expect, test } from "vitest";
import { Prng } from "../lib/prng.ts";
import { CanaryCluster } from "./fixtures/canary-cluster.ts";

/** For a finer rate of false rollbacks, set CANARY_RELEASES=1000. */
const RELEASES = Number(process.env["CANARY_RELEASES"] ?? 100);

/** A site with its own traffic and rate of errors. A third have an outage of their database. */
function release(seed: number): CanaryCluster {
  const prng = new Prng(seed ^ 0x600d);
  const canary = { percent: prng.pick([5, 10, 25, 50]), forMs: prng.pick([60_000, 300_000]) };
  const cluster = new CanaryCluster({ canary, replicas: prng.pick([1, 2]) }, seed);
  const [usual, outageAt] = [
    prng.pick([0, 1, 10, 50, 200]),
    prng.pick([10, 30, -99, -99, -99, -99]),
  ];
  cluster.perSecond = prng.pick([20, 50, 200]);
  cluster.update("v2");
  for (let second = 0; second < 900 && cluster.rollout?.state === "running"; second += 2) {
    cluster.errors = second >= outageAt && second < outageAt + 20 ? 900 : usual;
    cluster.serve(2);
  }
  return cluster;
}

test("at most 1 % of good releases are rolled back", { timeout: RELEASES * 1_000 }, () => {
  const ends = Array.from({ length: RELEASES }, (_, seed) => {
    const { kind, state } = release(seed).rollout ?? {};
    return `${kind} ${state}`;
  });
  const back = ends.filter((end) => end === "rollback done").length;
  if (RELEASES > 100) process.stdout.write(`${back} of ${RELEASES} were rolled back\n`);
  expect(back).toBeLessThanOrEqual(RELEASES / 100);
  expect(ends.filter((end) => end === "update done")).toHaveLength(RELEASES - back);
});
