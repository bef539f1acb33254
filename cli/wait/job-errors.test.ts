import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobView } from "../../node/core/views/jobs/job.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";
import { ConditionCache } from "../../node/core/views/condition-cache.ts";
import { judgementOf } from "../../test/fixtures/verdicts.ts";
import { failedError, lateError } from "./job-errors.ts";
import { serviceLines } from "./service-lines.ts";

function seen(cluster: RollingCluster) {
  const cache = new ConditionCache(cluster.state, false);
  cache.outdated(cluster.now);
  return { job: viewOf(cluster), tasks: [], conditions: cache.ofJob("j", cluster.now) };
}

function viewOf({ state }: RollingCluster): JobView {
  return jobView(state, present(state.jobs.get("j"), "the job exists"));
}

test.each([
  ["rollback", "was rolled back"],
  ["pause", "is paused"],
] as const)("a command follows a broken update to its %s", (failureAction, end) => {
  const cluster = new RollingCluster({ update: { failureAction } });
  cluster.update("dies");
  cluster.run(1);
  const text = "updating, 0 of 3 done: the new task of slot 1 is on trial";
  expect(judgementOf(cluster, 2)).toBe("in-progress");
  expect(serviceLines(viewOf(cluster), [])).toEqual([{ key: "web", text }]);
  cluster.run(5);
  const failure = judgementOf(cluster, 2);
  const message = typeof failure === "object" && failedError(seen(cluster), failure, []).message;
  expect(message).toContain(end);
  expect(message).toContain(
    "Version 2 failed, because the new task of web.1 has ended (exit code 1)",
  );
  expect(judgementOf(cluster, 3), "a later command has not failed").toBe("succeeded");
});

test("a timeout during a rollout does not suggest stopping the job", () => {
  const cluster = new RollingCluster({});
  const down = new RollingCluster({ reservations: { cpuMilli: 1e6, memoryMib: 1, diskMib: 0 } });
  expect(lateError(seen(down), 0).fault.hint).toContain("orch stop");
  cluster.update("dies");
  cluster.run(1);
  expect(lateError(seen(cluster), 0).fault.hint).toContain("the rollout goes on");
  expect(lateError(seen(cluster), 0).fault.hint).not.toContain("orch stop");
});

test("an update that waits for a slot without a node says what helps", () => {
  const cluster = new RollingCluster({ ports: [{ container: 80, host: 80, protocol: "tcp" }] });
  cluster.liveness("a", "down");
  cluster.run(20);
  cluster.update("v2");
  cluster.run(1);
  const text = JSON.stringify(serviceLines(viewOf(cluster), []));
  expect(text).toMatch(/waits for a node for slot \d \(.*port.*orch scale j\.web=2/u);
  cluster.apply({ kind: "job-scale", job: "j", ifVersion: null, replicas: { web: 2 } });
  cluster.run(20);
  expect(cluster).toMatchObject({ images: "v2 v2", rollout: { state: "done" } });
});

test("an update says that it waits for Traefik when nothing else is left", () => {
  const labels = { "traefik.enable": "true" };
  const cluster = new RollingCluster({ labels }, { overlay: OVERLAY_ON });
  cluster.drainMs = 18_000;
  cluster.update("v2");
  const texts = [6, 10, 15].map((seconds) => {
    cluster.run(seconds);
    return serviceLines(viewOf(cluster), [])[0]?.text;
  });
  expect(texts).toEqual([
    "updating, 1 of 3 done: the new task of slot 2 is on trial",
    "updating, 3 of 3 done: keeps 3 old tasks until Traefik has polled",
    "updating, 3 of 3 done: keeps an old task until Traefik has polled",
  ]);
});

test("the output of a failed update stands below its own version, if the rollback fails too", () => {
  const cluster = new RollingCluster({ replicas: 1, update: { order: "stop-first" } });
  cluster.update("dies");
  for (const node of cluster.state.nodes.keys()) cluster.troubles.set(node, "dies");
  let failure = judgementOf(cluster, 2);
  for (; typeof failure !== "object"; failure = judgementOf(cluster, 2)) cluster.run(1);
  cluster.run(60);
  const { message } = failedError(seen(cluster), failure, ["unknown option"]);
  expect(message).toMatch(/\n {2}Version 2 failed.*\n.*\n {4}unknown option\n {2}Version 3 failed/);
});
