import { expect, test } from "vitest";
import { Clock } from "../../conditions/condition.ts";
import { volumeDrafts } from "../../conditions/data.ts";
import { present } from "../../lib/assert.ts";
import { type Setting, settingOf } from "../../state/data/protection.ts";
import { DataCluster, db, named } from "../../test/fixtures/data-cluster.ts";
import { volumeFacts } from "./views/data/facts.ts";
import { dataWarnings } from "./views/data/warnings.ts";

const COPIES = { target: "/db", copies: 2, everyMs: 60_000 };

test.each<[string, readonly Setting[], Partial<Setting>]>([
  ["/db/data", [COPIES], { copies: 2, everyMs: 60_000 }],
  ["/db/data", [COPIES, { target: null, copies: 1 }], { copies: 2, everyMs: 60_000 }],
  ["/db/data", [COPIES, { target: "/db/data", copies: 0 }], { copies: 0, everyMs: 60_000 }],
  ["/db/data", [{ target: "/db", copies: 0, backup: false }], {}],
  ["/db/cache/x", [COPIES], {}],
  ["/db2", [COPIES], {}],
])("an anonymous volume at %s with %j has %j", (target, protection, setting) => {
  const service = db({ protection, volumes: [named("db"), named("db/cache")] });
  expect({ ...settingOf({ service, mount: undefined, target }), target }).toEqual({
    target,
    ...setting,
  });
});

test("an image's volume inside a mount gets the mount's copies", () => {
  const service = db({ protection: [COPIES] });
  const cluster = new DataCluster(service);
  const { state } = cluster;
  cluster.report(cluster.task("j", "db", 1), "running", { anonymous: ["/db/data"] });
  cluster.wait(3_600_000);
  expect(cluster.last.volumes.map(({ name }) => name)).toEqual(["j.db:anonymous", "j_db"]);
  expect(dataWarnings(state, { name: "j", services: [service] })).toEqual({});
  const clock = new Clock(cluster.now + state.dateOffsetMs);
  const job = present(state.jobs.get("j"), "the job runs");
  expect(volumeDrafts(volumeFacts(state, job, cluster.now, clock), clock)).toEqual([]);
});
