import { expect, it } from "vitest";
import { judgementOf } from "../../test/fixtures/verdicts.ts";
import { endpointRow } from "../../node/core/overlay/state-rows.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { OVERLAY_ON } from "../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../test/fixtures/rolling-cluster.ts";
import type { ServiceSpec } from "../spec.ts";
import { targetsOf } from "../overlay/targets.ts";

const PORTS = [{ container: 80, host: 8080, protocol: "tcp" }] as const;

function renamed(image: string, changes: Partial<ServiceSpec> = {}): RollingCluster {
  const base = { replicas: 1, ports: PORTS, ...changes };
  const cluster = new RollingCluster(base, { overlay: OVERLAY_ON });
  cluster.put("j", serviceSpec("site", { ...base, image }));
  return cluster;
}

/** The services of the tasks that get the connections to the port. */
function answering({ state }: RollingCluster): string {
  const rows = state.tasksOfJob("j").flatMap((task) => endpointRow(task, state) ?? []);
  const targets = targetsOf(
    rows.filter(({ service }) => service === "j.site"),
    new Set(),
  );
  return targets.map(({ task }) => state.tasks.get(task)?.service).join();
}

it("a renamed service answers its port until the new one has passed its trial", () => {
  const cluster = renamed("v1");
  const seen = Array.from({ length: 7 }, () => {
    cluster.run(1);
    return `${answering(cluster)} ${JSON.stringify(judgementOf(cluster, 2))}`;
  });
  expect(seen.slice(0, 5)).toEqual(Array.from({ length: 5 }, () => 'web "in-progress"'));
  expect(seen.slice(5)).toEqual(['site "succeeded"', 'site "succeeded"']);
  expect(cluster.live("j")).toMatchObject([{ service: "site" }]);
});

it.each(["missing", "dies"])(
  "the old one stays if the new one cannot run, until a stop: %s",
  (image) => {
    const cluster = renamed(image);
    cluster.run(30);
    expect(answering(cluster)).toBe("web");
    cluster.apply({ kind: "job-stop", job: "j", service: "site" });
    cluster.run(1);
    expect(cluster.live("j")).toEqual([]);
  },
);

it("the old one stops at once if it writes to a volume", () => {
  const cluster = renamed("pulling", { volumes: [VOLUME] });
  cluster.run(1);
  expect(cluster.live("j")).toMatchObject([{ service: "site" }]);
});
