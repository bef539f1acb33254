import { expect, test } from "vitest";
import { present } from "../../../../lib/assert.ts";
import { copied, DataCluster, DB } from "../../../../test/fixtures/data-cluster.ts";
import { rescueHint } from "./rescue.ts";

const KEEP = { last: 1, daily: 0, weekly: 0, monthly: 0 };
const BACKUP = { others: [], target: "t", snapshot: "s", dateMs: 0, node: null } as const;

test.each([
  [0, null],
  [1, "`orch volume recover j_db` starts it from a copy"],
])("with %i copies, and old data on the lost node, the hint is %s", (copies, hint) => {
  const cluster = new DataCluster(copied(copies));
  // An install then reports the data that it has set aside.
  cluster.resultOf = () => ({ bytes: { "j_db.1": 1 } });
  const target = { name: "t", repository: "/t", everyMs: null, keep: KEEP };
  cluster.apply({ kind: "backup-target-put", target });
  cluster.wait(10_000);
  cluster.ask({ kind: "restore", ...DB, ...BACKUP });
  cluster.run();
  cluster.apply({ kind: "backup-target-remove", target: "t" });
  expect(cluster.kept).toContain("aside a");
  cluster.liveness("a", "down");
  cluster.wait(60_000);
  expect(cluster.places).toEqual(["data-elsewhere"]);
  expect(rescueHint(cluster.state, present(cluster.live("j")[0], "it waits"))).toBe(hint);
});
