import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobView } from "../../node/core/views/job.ts";
import type { JobView } from "../../contract/jobs.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";
import { assess } from "../wait/job-progress.ts";
import { serviceLines } from "../wait/service-lines.ts";
import { rolloutError, timeoutHint } from "./rollout.ts";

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
  expect(assess(viewOf(cluster), [])).toEqual({ kind: "waiting" });
  expect(serviceLines(viewOf(cluster), [])).toEqual([{ key: "web", text }]);
  expect(rolloutError(viewOf(cluster), 2)).toBeNull();
  cluster.run(5);
  const message = rolloutError(viewOf(cluster), 2)?.message;
  expect(message).toContain(end);
  expect(message).toContain(
    "version 2 failed, because the new task of web.1 has ended (exit code 1)",
  );
  expect(rolloutError(viewOf(cluster), 3), "a later command has not failed").toBeNull();
  expect(assess(viewOf(cluster), [])).toEqual({ kind: "running" });
});

test("a timeout during a rollout does not suggest stopping the job", () => {
  const cluster = new RollingCluster({});
  expect(timeoutHint(viewOf(cluster))).toContain("orch stop");
  cluster.update("dies");
  cluster.run(1);
  expect(timeoutHint(viewOf(cluster))).toContain("the rollout goes on");
  expect(timeoutHint(viewOf(cluster))).not.toContain("orch stop");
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
