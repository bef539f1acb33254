import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { Setting } from "../../state/data/protection.ts";
import { TestCluster } from "../../test/fixtures/cluster.ts";
import { db, MOUNT } from "../../test/fixtures/data-cluster.ts";
import { absolutePathNotices } from "./absolute-paths.ts";

test.each<[string, object, readonly Setting[], number]>([
  ["/srv/db", {}, [], 1],
  ["/srv/db", {}, [{ target: null, copies: 1 }], 1],
  ["/srv/db", {}, [{ target: null, backup: false }], 0],
  ["/srv/db", {}, [{ target: "/p", backup: true }], 0],
  ["/srv/db", { readOnly: true }, [], 0],
  ["/srv/db", { shared: true }, [], 0],
  ["/var/lib/orch-data/j/db", { relative: "./db" }, [], 0],
  ["/var/log", {}, [], 0],
  ["/var/run/docker.sock", {}, [], 0],
])("%s with %o and %j gets %i notices", (source, keys, protection, count) => {
  const cluster = new TestCluster();
  const volumes = [{ kind: "bind", source, target: "/p", ...MOUNT, ...keys }] as const;
  cluster.put("j", db({ volumes, ...(protection.length > 0 && { protection }) }));
  const job = present(cluster.state.jobs.get("j"), "it was accepted");
  expect(absolutePathNotices(job, cluster.state)).toHaveLength(count);
});

test("a global service's path is named, because it makes backups incomplete", () => {
  const cluster = new TestCluster();
  const volumes = [{ kind: "bind", source: "/srv/db", target: "/p", ...MOUNT }] as const;
  cluster.put("j", db({ volumes, type: "system" }));
  const job = present(cluster.state.jobs.get("j"), "it was accepted");
  expect(absolutePathNotices(job, cluster.state)).toMatchObject([
    { message: expect.stringContaining("complete without /srv/db") },
  ]);
});
