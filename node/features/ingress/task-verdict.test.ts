import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { serviceSpec } from "../../../test/fixtures/cluster.ts";
import { overlayShop } from "../../../test/fixtures/overlay-shop.ts";
import { emptyVerdict, probedVerdict } from "./task-verdict.ts";

const ON_DB = { service: "db", condition: "healthy", isRequired: true, restarts: false } as const;

test.for([
  ["waiting", "preparing", {}, 600],
  ["waiting", "running", { healthy: false }, 30],
  ["failing", "running", { healthy: false }, 600],
  ["failing", "running", { healthy: false, pause: "restart" }, 6],
  ["failing", "failed", {}, 6],
] as const)(
  "a route is %s if its task or a dependency is %s %j for %i s",
  ([verdict, state, changes, s]) => {
    const cluster = overlayShop();
    cluster.put("site", serviceSpec("db"), serviceSpec("web", { dependsOn: [ON_DB] }));
    cluster.pass();
    cluster.report(cluster.task("site", "db", 1), state, { startedAtMs: cluster.now, ...changes });
    const job = present(cluster.state.jobs.get("site"), "it was submitted");
    const nowMs = cluster.now + s * 1_000;
    const states = job.spec.services.map(
      (each) => emptyVerdict(cluster.state, job, each, nowMs).state,
    );
    expect(states).toEqual([verdict, verdict]);
  },
);

test("a program has its full time after the last task of its job has started", () => {
  const db = { ...overlayShop().task("shop", "db", 1), startedAtMs: 0 };
  const result = { outcome: "refused", ports: [], isFailing: true } as const;
  const states = [59_000, 60_000].map(
    (nowMs) => probedVerdict({ port: 80 }, result, [db], nowMs).state,
  );
  expect(states).toEqual(["waiting", "failing"]);
});

test.for([
  [{}, "grpc", "plain HTTP/1.1 on port 80. It expects HTTP/2 without TLS", "`protocol: grpc`"],
  [{ protocol: "https" }, "http", "with TLS on port 80. It expects plain", "`protocol: http`"],
  [{ protocol: "grpc" }, "not-http", "It answers in another protocol", "a port with HTTP/2"],
] as const)("the route %j says what helps against %s", ([keys, outcome, message, hint]) => {
  const result = { outcome, ports: [], isFailing: true };
  expect(probedVerdict({ port: 80, ...keys }, result, [], 0).problem).toEqual({
    code: "route-not-http",
    message: expect.stringContaining(message),
    hint: expect.stringContaining(hint),
  });
});
