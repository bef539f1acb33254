import { expect, test } from "vitest";
import { idOf, serviceSpec, taskReport, TestCluster } from "../../../test/fixtures/cluster.ts";
import { SessionTable } from "./worker-sessions.ts";

test.each([
  { returning: true, replacement: true, stays: "a" },
  { returning: null, replacement: null, stays: "a" },
  { returning: false, replacement: true, stays: "b" },
  { returning: false, replacement: false, stays: "a" },
])("a returning task must be healthy to win against a healthy replacement: %j", (row) => {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  cluster.put("j", serviceSpec("s"));
  cluster.settle();
  const reports = [taskReport(cluster.task("j", "s", 1).id, "running", { healthy: row.returning })];
  cluster.liveness("a", "down");
  cluster.pass();
  cluster.report(cluster.task("j", "s", 1), "running", { healthy: row.replacement });
  const sessions = new SessionTable(cluster.now);
  sessions.open(idOf("a"), 1, { reports, membersRevision: -1 }, cluster.now);
  cluster.liveness("a", "ready", sessions.stillRunning(idOf("a"), cluster.state));
  cluster.settle();
  expect(cluster.live("j").map(({ node }) => node)).toEqual([idOf(row.stays)]);
});
