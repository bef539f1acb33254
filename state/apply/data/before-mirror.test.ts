import { describe, expect, test } from "vitest";
import { idOf, jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { db, MOUNT, named } from "../../../test/fixtures/data-cluster.ts";
import { MirrorCluster, withMirror } from "../../../test/fixtures/mirror-cluster.ts";
import type { Outcome } from "../../outcome.ts";
import type { ServiceSpec } from "../../spec.ts";

/* A job is not removed while Compose would then start on its files from before the mirror. */

const FOLDER = {
  kind: "bind",
  source: "/root/j/up",
  relative: "./up",
  target: "/up",
  ...MOUNT,
} as const;
const REFUSED = { fault: { code: "conflict", details: { outdatedOn: "a" } } };

function settle(cluster: MirrorCluster): void {
  cluster.run();
  cluster.endDeployment();
  for (let round = 0; round < 3; round++) cluster.wait(600_000);
}

function deploy(cluster: MirrorCluster, service: ServiceSpec): MirrorCluster {
  expect(cluster.apply({ ...jobPut("j", service), caller: idOf("a") }).kind).toBe("done");
  settle(cluster);
  return cluster;
}

/** The data is on `a` before it gets its mirror. */
function mirrored(service: ServiceSpec): MirrorCluster {
  return deploy(deploy(new MirrorCluster(serviceSpec("idle")), service), withMirror(service));
}

function plain(): MirrorCluster {
  return deploy(new MirrorCluster(db()), withMirror(db()));
}

function down(cluster: MirrorCluster): Outcome {
  return cluster.apply({ kind: "job-remove", job: "j", force: true });
}

function prune(cluster: MirrorCluster): void {
  const kept = Array.from(cluster.state.keptData.values(), ({ name, slot, node, generation }) => ({
    volume: name,
    slot,
    node,
    generation,
  }));
  expect(cluster.apply({ kind: "data-prune", kept }).kind).toBe("done");
  settle(cluster);
}

function failOver(cluster: MirrorCluster): void {
  cluster.liveness("a", "down");
  settle(cluster);
  cluster.liveness("a", "ready");
  settle(cluster);
  expect(cluster.disks[0]).toBe("b");
}

describe("a volume that has moved into a mirror", () => {
  test("keeps its job running, until the user gives up the way back", () => {
    const cluster = plain();
    expect(down(cluster)).toMatchObject(REFUSED);
    expect(down(cluster)).toMatchObject({ fault: { details: { hasFolders: false } } });
    expect(cluster.state.jobs.get("j")).toMatchObject({ removing: false, stopped: [] });
    const forced = { kind: "job-remove", job: "j", force: true, ignoresCompose: true } as const;
    expect(cluster.apply(forced).kind).toBe("done");
  });

  test("also keeps the job's last service", () => {
    const cluster = plain();
    const createdVersion = cluster.state.serviceRecord("j", "db")?.createdVersion ?? 0;
    const command = { kind: "service-remove", job: "j", service: "db", createdVersion } as const;
    expect(cluster.apply(command)).toMatchObject(REFUSED);
  });

  test("lets its job go only when the last step out of the mirror has ended", () => {
    const cluster = plain();
    cluster.put("j", db());
    cluster.move("a");
    expect(down(cluster)).toMatchObject(REFUSED);
    const resultOf = cluster.resultOf.bind(cluster);
    cluster.resultOf = (order, node) => (order.kind === "install" ? null : resultOf(order, node));
    settle(cluster);
    expect([cluster.last.phase, down(cluster)]).toMatchObject(["install", REFUSED]);
    cluster.resultOf = resultOf;
    settle(cluster);
    expect(down(cluster).kind).toBe("done");
  });

  test("must also return to its first node after a failover", () => {
    const cluster = plain();
    failOver(cluster);
    expect(down(cluster)).toMatchObject(REFUSED);
    deploy(cluster, db());
    expect(down(cluster)).toMatchObject({
      fault: { hint: expect.stringContaining("run `orch volume move j_db a`") },
    });
    deploy(deploy(cluster, withMirror(db())), db());
    expect(down(cluster)).toMatchObject(REFUSED);
    cluster.move("a");
    settle(cluster);
    expect(down(cluster).kind).toBe("done");
  });

  test("is like any other once it has returned to its node", () => {
    const cluster = deploy(plain(), db());
    cluster.move("b");
    settle(cluster);
    expect([cluster.state.volumes.get("j_db.1")?.nodeName, down(cluster).kind]).toEqual([
      "b",
      "done",
    ]);
  });

  test("gets another hint when the job no longer mounts it", () => {
    const cluster = deploy(plain(), serviceSpec("db"));
    expect(down(cluster)).toMatchObject({
      fault: { hint: expect.stringContaining("mount j_db again or run `orch volume rm j_db`") },
    });
  });

  test("lets its job go when the old files are pruned", () => {
    const cluster = plain();
    prune(cluster);
    expect(down(cluster).kind).toBe("done");
  });

  test("lets its job go when their node is removed", () => {
    const cluster = plain();
    failOver(cluster);
    cluster.remove("a");
    expect(down(cluster).kind).toBe("done");
  });
});

test.for([
  ["a folder of the project", FOLDER],
  ["an external volume", { ...named("db"), isExternal: true }],
] as const)("%s keeps its job after a prune too, which leaves its files", ([, mount]) => {
  const cluster = mirrored(db({ volumes: [mount] }));
  prune(cluster);
  expect(down(cluster)).toMatchObject({ fault: { details: { hasFolders: true } } });
});

test("a move into a mirror ends with its job, so that Compose's files stay the current ones", () => {
  const cluster = new MirrorCluster(db());
  const resultOf = cluster.resultOf.bind(cluster);
  cluster.resultOf = (order, node) => (order.kind === "fetch" ? null : resultOf(order, node));
  deploy(cluster, withMirror(db()));
  expect([cluster.last.phase, down(cluster).kind]).toEqual(["precopy", "done"]);
  cluster.resultOf = resultOf;
  settle(cluster);
  expect(cluster.state.volumes.get("j_db.1")).not.toHaveProperty("mirrorSet");
});
