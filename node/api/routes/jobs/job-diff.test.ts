import { expect, test } from "vitest";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { diffServices } from "./job-diff.ts";

const web = serviceSpec("web");

test.each<[Partial<ServiceSpec>, string, string | null, string]>([
  [{ image: "nginx:2" }, "image", "nginx:1", "nginx:2"],
  [{ imagePin: { digest: "sha256:1", id: null } }, "image.digest", null, "sha256:1"],
  [{ replicas: 3 }, "deploy.replicas", "1", "3"],
  [{ command: ["a", "b c"] }, "command", null, '["a","b c"]'],
  [{ environment: { MODE: "" } }, "environment.MODE", null, ""],
  [{ environment: { DB_PASSWORD: "x" } }, "environment.DB_PASSWORD", null, "(hidden)"],
  [{ environment: { URL: "redis://:x@db" } }, "environment.URL", null, "(hidden)"],
  [{ command: ["redis-server", "--requirepass", "x"] }, "command", null, "(hidden)"],
])("the change %j appears under its key", (changes, key, from, to) => {
  expect(diffServices([web], [{ ...web, ...changes }])).toEqual([
    { service: "web", change: "changed", keys: [{ key, from, to }] },
  ]);
});

test("only services that differ are listed", () => {
  expect(diffServices([web, serviceSpec("old")], [serviceSpec("new"), web])).toMatchObject([
    { service: "new", change: "added" },
    { service: "old", change: "removed" },
  ]);
});
