import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { db } from "../../test/fixtures/data-cluster.ts";
import type { NoticesOf } from "./notice.ts";
import { dataReleaseNotices, keptImageNotices } from "./versions.ts";

function named(notices: NoticesOf): readonly string[] {
  const cluster = new TestCluster();
  cluster.put(
    "j",
    db({ image: "db" }),
    serviceSpec("dump", { image: "db" }),
    serviceSpec("web", { image: "web" }),
    db({ name: "tagged", image: "db:17" }),
    db({ name: "pulled", image: "other", pull: { kind: "always" } }),
  );
  const job = present(cluster.state.jobs.get("j"), "the job was accepted");
  return notices(job, cluster.state).map(({ service }) => service);
}

test("only the services that have followed the tag of a service with data are named", () => {
  expect(named(keptImageNotices)).toEqual(["db", "dump"]);
});

test("the services with data are named for the rules of their releases", () => {
  expect(named(dataReleaseNotices)).toEqual(["db", "tagged", "pulled"]);
});
