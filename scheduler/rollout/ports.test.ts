import { describe, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { messageText } from "../../node/core/views/reason.ts";
import { rolloutField } from "../../node/core/views/jobs/rollout.ts";
import { assignmentChange } from "../../runtime/worker/assignment.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { PORT_WAIT_MS } from "./ports.ts";
import { PROGRESS_DEADLINE_MS } from "../../state/jobs/first-start.ts";

const PUBLISHED = [{ container: 80, host: null, protocol: "tcp" }] as const;

const to = (container: number) => [{ container, host: 8015, protocol: "tcp" }] as const;
const slow = (ranMs: number) => (ranMs < 40_000 ? [9100] : [80, 9100]);

interface Case {
  readonly order: "start-first" | "stop-first";
  readonly old: number[] | null;
  /** The ports of a new task that has run for this long. */
  readonly next: (ranMs: number) => number[] | null;
  readonly isPublished?: boolean;
  readonly isRouted?: boolean;
  /** The ports of the old and of the new version, if they differ. */
  readonly published?: readonly [ServiceSpec["ports"], ServiceSpec["ports"]];
  /** The number of replicas in the new version. */
  readonly replicas?: number;
}

/** Updates two replicas. The workers probe only the tasks whose assignments ask for it. */
function update({ order, old, next, published, replicas = 2, ...is }: Case) {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  const base = {
    replicas: 2,
    ports: published?.[0] ?? (is.isPublished ? [...PUBLISHED] : []),
    ...(is.isRouted && { routes: [{ domain: "a.example", path: "/", port: 80 }] }),
    update: { order },
  };
  cluster.put("j", serviceSpec("web", { ...base, image: "v1" }));
  cluster.settle();
  const beganMs = cluster.now;
  cluster.put(
    "j",
    serviceSpec("web", { ...base, replicas, image: "v2", ports: published?.[1] ?? base.ports }),
  );
  const { state } = cluster;
  const job = () => present(state.jobs.get("j"), "the job exists");
  const messages = new Set<string>();
  for (; job().rollouts?.at(-1)?.state === "running"; cluster.now += 1_000) {
    do {
      for (const task of cluster.live("j")) {
        const node = task.node === null ? undefined : state.nodes.get(task.node);
        if (node === undefined) continue;
        const [told] = assignmentChange(new Map(), node, [task], state)?.upsert ?? [];
        const startedAtMs = task.startedAtMs ?? cluster.now;
        const listens = task.spec.image === "v1" ? old : next(cluster.now - startedAtMs);
        const fields = { startedAtMs, ...(told?.probe && { listens }) };
        const usual = task.isCheck === true ? "complete" : "running";
        cluster.report(task, task.desired === "stopped" ? "stopped" : usual, fields);
      }
    } while (cluster.pass() > 0);
    messages.add(rolloutField(state, job(), serviceSpec("web", base)).rollout?.message ?? "");
  }
  const detail = job().rollouts?.at(-1)?.failure?.detail;
  return {
    tookS: Math.floor((cluster.now - beganMs) / 1_000),
    images: cluster.live("j").map(({ spec }) => spec.image),
    failure: detail === undefined ? null : messageText(detail, state),
    messages: [...messages].join("\n"),
  };
}

describe.each(["start-first", "stop-first"] as const)(
  "a %s task without a health check",
  (order) => {
    const usualS = update({ order, old: [], next: () => [] }).tookS;

    test.each([true, false])("passes only when it listens (published: %s)", (isPublished) => {
      const { tookS, images, messages } = update({
        order,
        old: [80, 9100],
        next: slow,
        isPublished,
      });
      expect(images).toEqual(["v2", "v2"]);
      expect(tookS).toBe(usualS + 2 * 35);
      expect(messages).toContain("does not listen on port 80 yet");
    });

    test("takes no example from a new slot, which had no ports to wait for", () => {
      const { tookS } = update({ order, old: [80, 9100], next: slow, replicas: 3 });
      expect(tookS).toBeGreaterThanOrEqual(2 * 40);
    });

    test.each(["isPublished", "isRouted"])("fails if it never listens on a port that %s", (how) => {
      const outcome = update({ order, old: [80], next: () => [8080], [how]: true });
      expect(outcome.images).toEqual(["v1", "v1"]);
      expect(outcome.failure).toContain("it does not listen on port 80");
      expect(outcome.tookS).toBeGreaterThanOrEqual(PROGRESS_DEADLINE_MS / 1_000);
    });

    test.each([
      { what: "a port that does not listen", old: [80], next: [80], images: ["v1", "v1"] },
      { what: "the server's new port", old: [80], next: [8080], images: ["v2", "v2"] },
      { what: "nothing, as before", old: [], next: [], images: ["v2", "v2"] },
    ])("is judged by its published port, which now leads to $what", ({ old, next, images }) => {
      const published = [to(80), to(8080)] as const;
      expect(update({ order, old, next: () => next, published }).images).toEqual(images);
    });

    test("waits only once for a port that its version has dropped", () => {
      const { tookS, images } = update({ order, old: [80, 9100], next: () => [80] });
      expect(images).toEqual(["v2", "v2"]);
      expect(tookS).toBe(usualS + PORT_WAIT_MS / 1_000 - 5);
    });

    test.each([
      { what: "has moved to another port", old: [80], next: [8080] },
      { what: "lacks only a random port", old: [80, 41_234], next: [80, 50_001] },
      { what: "runs on a node that cannot tell", old: [80], next: null },
      { what: "replaces a task whose node cannot tell", old: null, next: [] },
    ])("does not wait if it $what", ({ old, next }) => {
      expect(update({ order, old, next: () => next }).tookS).toBe(usualS);
    });
  },
);
