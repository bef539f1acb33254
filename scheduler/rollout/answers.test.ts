import { describe, expect, test } from "vitest";
import { rolloutField } from "../../node/core/views/jobs/rollout.ts";
import { present } from "../../lib/assert.ts";
import { Prng } from "../../lib/prng.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Task } from "../../state/tasks/task.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { ROUTE } from "../../test/fixtures/ingress.ts";
import { VisitedCluster } from "../../test/fixtures/visited-cluster.ts";

const RELEASES = Number(process.env["GOOD_RELEASES"] ?? 60);
const STOP_FIRST = { replicas: 1, update: { order: "stop-first" } } as const;
const WITH_DATA = {
  replicas: 1,
  volumes: [
    { kind: "named", name: "v", driver: null, shared: false, target: "/data", readOnly: false },
  ],
} as Partial<ServiceSpec>;

async function visited(base: Partial<ServiceSpec> = {}, seed = 1): Promise<VisitedCluster> {
  const cluster = new VisitedCluster(base, seed);
  await cluster.serve(12);
  return cluster;
}

function shown({ state }: VisitedCluster): { message?: string; failure?: string | null } {
  const job = present(state.jobs.get("j"), "the job exists");
  return rolloutField(state, job, present(job.spec.services[0], "it has a service")).rollout ?? {};
}

const isNew = ({ spec }: Task): boolean => spec.image !== "v1";
const ageOf = (cluster: VisitedCluster, task: Task): number =>
  cluster.now - (task.startedAtMs ?? 0);

test.for([
  ["500", 30],
  ["503", 70],
] as const)(
  "a release that answers %s goes back, and no visitor meets it",
  async ([image, mostS]) => {
    const cluster = await visited();
    const before = cluster.ids;
    cluster.update(image);
    expect(await cluster.untilRolledOut()).toBeLessThan(mostS);
    expect([cluster.ids, cluster.failedVisits]).toEqual([before, 0]);
    expect(shown(cluster).failure).toMatch(
      new RegExp(
        `shop.test has given the status ${image} for \\d+ s, and the old version gave 200`,
      ),
    );
  },
);

describe.for([STOP_FIRST, WITH_DATA])("one replica that stops first, without visitors", (base) => {
  test("goes back after a steady 500, also under the next manager", async () => {
    const cluster = await visited(base);
    cluster.paths = () => [];
    cluster.update("500");
    await cluster.serve(8);
    expect(cluster.images).toBe("500");
    cluster.failOver();
    expect(await cluster.untilRolledOut()).toBeLessThan(50);
    expect(cluster.images).toBe("v1");
  });

  test("goes back although its node was away when the update began", async () => {
    const cluster = await visited(base);
    const name =
      cluster.state.nodes.get(present(cluster.live("j")[0]?.node, "it runs"))?.name ?? "";
    cluster.update("500");
    cluster.liveness(name, "down");
    await cluster.serve(3);
    cluster.liveness(name, "ready");
    await cluster.untilRolledOut();
    expect(cluster.rollout?.failure?.cause).toBe("answers");
  });

  test("is compared with the last version that worked", async () => {
    const cluster = await visited(base);
    const update = { ...base.update, failureAction: "pause" } as const;
    for (const image of ["500", "502"]) {
      cluster.update(image, { update });
      await cluster.untilRolledOut();
      expect(cluster.rollout).toMatchObject({ state: "paused", failure: { cause: "answers" } });
    }
  });
});

test.for([0, 502, 503])(
  "a task with data may give %i until its progress deadline",
  async (status) => {
    for (const [convertsMs, image] of [
      [500_000, "v2"],
      [Infinity, "v1"],
    ] as const) {
      const cluster = await visited(WITH_DATA);
      cluster.statusOf = (task) =>
        isNew(task) && ageOf(cluster, task) < convertsMs ? status : 200;
      cluster.update("v2");
      await cluster.serve(200);
      expect(shown(cluster).message).toMatch(
        /slot 1 still gives (no answer|the status 50.) for shop.test/,
      );
      await cluster.untilRolledOut();
      expect(cluster.images).toBe(image);
    }
  },
);

test.for([
  ["only visitors' pages fail", 500, 200, "v1"],
  ["most requests get a 404", 404, 404, "v1"],
  ["only its start page is gone", 200, 404, "v2"],
  ["its pages now need a login", 401, 401, "v2"],
] as const)("if %s, visitors judge the release", async ([, ofPages, ofProbe, image]) => {
  const cluster = await visited();
  cluster.paths = () => Array.from({ length: 10 }, () => "/page");
  cluster.statusOf = (task, path) => (isNew(task) ? (path === "/" ? ofProbe : ofPages) : 200);
  cluster.update("v2");
  await cluster.untilRolledOut();
  expect(cluster.images).toBe(`${image} ${image} ${image}`);
});

test("a release that keeps changing its error goes back", async () => {
  for (const base of [{}, WITH_DATA]) {
    const cluster = await visited(base);
    cluster.statusOf = (task) =>
      isNew(task) ? 500 + 2 * (Math.floor(cluster.now / 7_000) % 2) : 200;
    cluster.update("v2");
    expect(await cluster.untilRolledOut()).toBeLessThan(650);
    expect(cluster.images).not.toContain("v2");
  }
});

test.for([2, 3])(
  "a visitor's broken path that always hits one of %i tasks fails no release",
  async (replicas) => {
    for (let offset = 0; offset < replicas; offset++) {
      const cluster = await visited({ replicas });
      cluster.paths = () =>
        Array.from({ length: 10 * replicas }, (_, at) => (at % replicas === offset ? "/bad" : "/"));
      cluster.statusOf = (_, path) => (path === "/" ? 200 : 500);
      await cluster.serve(30);
      cluster.update("v2");
      await cluster.untilRolledOut();
      expect(cluster.images).not.toContain("v1");
    }
  },
);

test("a release that breaks after its first probe goes back", async () => {
  const cluster = await visited();
  cluster.statusOf = (task) => (isNew(task) && ageOf(cluster, task) > 7_000 ? 500 : 200);
  await cluster.serve(1);
  cluster.update("v2");
  await cluster.untilRolledOut();
  expect(cluster.images).toBe("v1 v1 v1");
});

test("a release is not judged with `check: false`, through the Docker API, or after a broken one", async () => {
  const [unchecked, swarm, broken] = [await visited(), await visited(), await visited()];
  unchecked.update("503", { routes: [{ ...ROUTE, isChecked: false }] });
  const service = serviceSpec("web", { replicas: 3, image: "503", routes: [ROUTE] });
  expect(
    swarm.apply({
      kind: "service-put",
      job: "j",
      service,
      ifIndex: swarm.state.serviceRecord("j", "web")?.modifiedIndex ?? 0,
    }),
  ).toMatchObject({ kind: "done" });
  broken.statusOf = () => 500;
  await broken.serve(30);
  broken.update("503");
  for (const cluster of [unchecked, swarm, broken]) {
    expect(await cluster.untilRolledOut()).toBeLessThan(20);
    expect(cluster.images).toBe("503 503 503");
  }
});

test.for([{}, STOP_FIRST])("a good release takes no longer, and gets few probes", async (base) => {
  const seconds: number[] = [];
  for (const routes of [[ROUTE], [{ ...ROUTE, isChecked: false } as const]]) {
    const cluster = await visited({ ...base, routes });
    cluster.update("v2");
    seconds.push(await cluster.untilRolledOut());
    expect(cluster.probes).toBeLessThanOrEqual(7);
  }
  expect(seconds[0]).toBe(seconds[1]);
});

/** What happens around a good release. `isOn` says whether its time has come. */
const TROUBLES: Record<
  string,
  (cluster: VisitedCluster, isOn: (agoMs?: number) => boolean) => void
> = {
  "errors at random": (cluster) => {
    const rate = cluster.prng.pick([5, 20, 50]);
    cluster.statusOf = () => (cluster.prng.chance(rate) ? 500 : 200);
  },
  "an outage of the database": (cluster, isOn) => {
    // Each task connects again by itself.
    const lagMs = new Map<string, number>();
    cluster.statusOf = ({ id }) => {
      lagMs.set(id, lagMs.get(id) ?? cluster.prng.between(0, 4) * 1_000);
      return isOn() || isOn(lagMs.get(id)) ? 500 : 200;
    };
  },
  "a visitor with a broken path": (cluster, isOn) => {
    const [status, path] = [cluster.prng.pick([0, 500]), "/bad"];
    const good = Array.from({ length: cluster.prng.between(0, 3) }, () => "/");
    cluster.paths = () => (isOn() ? [path, ...good] : good);
    cluster.statusOf = (_, asked) => (asked === path ? status : 200);
  },
  "cold tasks": (cluster) => {
    const [status, coldMs] = [
      cluster.prng.pick([0, 500, 502]),
      cluster.prng.between(1, 15) * 1_000,
    ];
    cluster.statusOf = (task) => (ageOf(cluster, task) < coldMs ? status : 200);
  },
  "a start page that is no 200": (cluster) => {
    const status = cluster.prng.pick([301, 401, 404]);
    cluster.statusOf = () => status;
  },
};

test(`none of ${RELEASES} good releases goes back, or loses a task afterwards`, async () => {
  const harmed: string[] = [];
  for (let seed = 0; seed < RELEASES; seed++) {
    const prng = new Prng(seed ^ 0x900d);
    const [name, trouble] = prng.pick(Object.entries(TROUBLES));
    const base = prng.pick([{ replicas: 1 }, { replicas: 2 }, { replicas: 3 }, { replicas: 5 }]);
    const cluster = await visited(base, seed);
    const count = prng.pick([0, 1, 5, 100]);
    cluster.paths = () => Array.from({ length: count }, () => "/");
    const fromMs = cluster.now + prng.between(0, 30) * 1_000;
    const untilMs = fromMs + prng.pick([3_000, 30_000, 90_000]);
    trouble(cluster, (agoMs = 0) => cluster.now - agoMs >= fromMs && cluster.now - agoMs < untilMs);
    await cluster.serve(10);
    cluster.update("v2");
    await cluster.untilRolledOut();
    const ids = cluster.ids.join();
    await cluster.serve(90);
    if (cluster.images.includes("v1") || cluster.ids.join() !== ids)
      harmed.push(`${seed}, ${name}, ${base.replicas}: ${shown(cluster).failure}`);
  }
  expect(harmed).toEqual([]);
}, 900_000);

test("the failed task of a paused update gets no visitors while old ones serve", async () => {
  const cluster = await visited({ update: { order: "stop-first", failureAction: "pause" } });
  cluster.update("500");
  await cluster.untilRolledOut();
  await cluster.serve(30);
  expect([cluster.images, cluster.failedVisits]).toEqual(["500 v1 v1", 0]);
});
