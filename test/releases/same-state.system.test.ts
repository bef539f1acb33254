import { createRequire } from "node:module";
import { expect, test } from "vitest";
import * as states from "../../state/cluster.ts";
import type { TestCluster } from "../fixtures/cluster.ts";
import { flappingLog } from "../fixtures/flapping-log.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import { lastRelease, releaseOf } from "./recorded.ts";

/*
 * In a mixed cluster, this build may write the log while a release applies it. The recorded
 * histories cover only the other direction, and only a few paths.
 */

const SEEDS = 40;

function hashesOf(build: typeof states, log: TestCluster["log"]): string[] {
  const state = new build.ClusterState();
  return log.map((envelope, at) => {
    state.apply(at + 1, build.decodeEnvelope(states.encodeEnvelope(envelope)));
    return state.hash();
  });
}

test(
  "the last release and this build have the same state after each entry",
  { timeout: 600_000 },
  async () => {
    const { commit, level } = releaseOf(lastRelease());
    const release = createRequire(`${await releaseFolder(commit)}/`)("./state/cluster.ts");
    for (let seed = 1; seed <= SEEDS; seed++) {
      const log = await flappingLog(seed, level);
      const [theirs, ours] = [hashesOf(release, log), hashesOf(states, log)];
      const first = log.find((_, at) => theirs[at] !== ours[at]);
      expect(first, `seed ${seed}`).toBeUndefined();
    }
  },
);
