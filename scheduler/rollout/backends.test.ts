import { describe, expect, test } from "vitest";
import { rolloutField } from "../../node/core/views/jobs/rollout.ts";
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { isUp, type Task } from "../../state/tasks/task.ts";
import { serviceSpec } from "../../test/fixtures/cluster.ts";
import { VOLUME } from "../../test/fixtures/maintenance.ts";
import { VisitedCluster } from "../../test/fixtures/visited-cluster.ts";

type Changes = Partial<ServiceSpec>;
type Status = (task: Task) => number;

const STEP = { restart: { ...serviceSpec("a").restart, condition: "none" } } as const;
const MIGRATED = {
  service: "migrate",
  condition: "completed",
  isRequired: true,
  restarts: false,
} as const;

function needs(...names: string[]): Changes {
  const terms = { condition: "started", isRequired: true, restarts: false } as const;
  return { dependsOn: names.map((service) => ({ ...terms, service })) };
}

/** `web` has the route, and passes its requests on to `app`, whose image may name a status. */
class Site extends VisitedCluster {
  web = { image: "v1", changes: needs("app") };
  #listensAfterS: Record<string, number> = {};
  readonly #services: Record<string, Changes>;

  constructor(services: Record<string, Changes>) {
    super();
    this.#services = services;
    this.statusOf = () => this.statusOfApp();
  }

  statusOfApp(): number {
    const app = this.live("j").find(
      (task) => task.service === "app" && isUp(task) && task.trial !== "beside",
    );
    return app ? Number(app.spec.image) || 200 : 502;
  }

  deploy(images: Record<string, string> = {}): void {
    const others = Object.entries(this.#services).map(([name, changes]) =>
      serviceSpec(name, { ...changes, image: images[name] ?? "v1" }),
    );
    this.update(this.web.image, this.web.changes, ...others);
  }

  async untilQuiet(): Promise<number> {
    const runs = () => this.state.jobs.get("j")?.rollouts?.some((it) => it.state === "running");
    let seconds = 0;
    for (; seconds < 1_500 && runs() === true; seconds++) await this.serve(1);
    return seconds;
  }

  /** Lets the tasks of these services open a port, so many seconds after their start. */
  listen(afterS: Record<string, number>): void {
    this.#listensAfterS = afterS;
  }

  override run(seconds: number): void {
    // The constructor of the base class runs too.
    for (const task of #services in this ? this.live("j").filter(isUp) : []) {
      const atMs =
        (task.startedAtMs ?? 0) + 1_000 * (this.#listensAfterS[task.service] ?? Infinity);
      const listens = this.now >= atMs ? [80] : [];
      if (task.service in this.#listensAfterS && !task.listens?.length)
        this.report(task, "running", { listens, startedAtMs: task.startedAtMs });
    }
    super.run(seconds);
  }

  imagesOf(name: string): string[] {
    const tasks = this.live("j").filter(({ service }) => service === name);
    return [...new Set(tasks.map(({ spec }) => spec.image ?? ""))];
  }

  get shown() {
    const job = present(this.state.jobs.get("j"), "the job exists");
    const app = job.spec.services.find(({ name }) => name === "app");
    return rolloutField(this.state, job, present(app, "it has the service")).rollout;
  }
}

/** A frontend answers only if the backend has its version. */
function fitting(site: Site): Status {
  return ({ spec }) =>
    Number(spec.image) || (site.imagesOf("app").includes(spec.image ?? "") ? 200 : 502);
}

async function running(services: Record<string, Changes> = { app: {} }, web = needs("app")) {
  const site = new Site(services);
  site.web.changes = web;
  site.deploy();
  await site.serve(40);
  return site;
}

describe.for([
  { replicas: 1 },
  { replicas: 3 },
  { replicas: 1, update: { order: "stop-first" } },
] as const)("a backend with %j", (app) => {
  test.for([
    ["500", 60],
    ["503", 100],
  ] as const)("goes back if the site then gives %s", async ([image, mostS]) => {
    const site = await running({ app });
    site.deploy({ app: image });
    expect(await site.untilQuiet()).toBeLessThan(mostS);
    expect(site.imagesOf("app")).toEqual(["v1"]);
    expect(site.shown?.failure).toMatch(
      new RegExp(`shop.test has given the status ${image} for \\d+ s, and gave 200 before`),
    );
  });

  test("goes back under the next manager too, and shows what it waits for", async () => {
    const site = await running({ app });
    site.deploy({ app: "500" });
    await site.serve(18);
    expect(site.shown?.message).toMatch(/still gives the status 500 for shop.test/);
    site.failOver();
    await site.untilQuiet();
    expect(site.imagesOf("app")).toEqual(["v1"]);
  });

  test("passes at most two seconds later than one that is not judged", async () => {
    const seconds = [];
    for (const site of [await running({ app }), await running({ app }, {})]) {
      site.deploy({ app: "v2" });
      seconds.push(await site.untilQuiet());
      expect(site.imagesOf("app")).toEqual(["v2"]);
    }
    expect(seconds[0]).toBeLessThanOrEqual(present(seconds[1], "both have run") + 2);
  });
});

test("a backend that listens needs no depends_on", async () => {
  const site = await running({ app: {} }, {});
  site.listen({ app: 0 });
  await site.serve(1);
  site.deploy({ app: "500" });
  await site.untilQuiet();
  expect(site.shown?.failure).toMatch(/status 500/);
});

test.for([
  [{ progressDeadlineMs: 30_000 }, 30_000],
  [{ update: { monitorMs: 300_000 } }, 0],
] as const)("a backend with %j goes back after 20 s", async ([app, drainMs]) => {
  const site = await running({ app });
  site.drainMs = drainMs;
  site.deploy({ app: "500" });
  await site.untilQuiet();
  expect(site.shown?.failure).toMatch(/status 500 for 2\d s/);
});

test("a backend goes back although it makes its frontend unhealthy", async () => {
  const site = await running({ app: {} }, { ...needs("app"), volumes: [VOLUME], replicas: 1 });
  site.deploy({ app: "502" });
  await site.serve(30);
  for (const task of site.live("j").filter(({ service }) => service === "web"))
    site.report(task, "running", { healthy: false });
  await site.untilQuiet();
  expect(site.imagesOf("app")).toEqual(["v1"]);
});

describe.for(["start-first", "stop-first"] as const)("after a migration, with %s", (order) => {
  test.for([
    ["breaks the old version too", 500, { state: "paused", conversion: expect.any(String) }],
    ["spares the old version", 200, { state: "done", kind: "rollback" }],
  ] as const)("that %s", async ([, status, outcome]) => {
    const site = new Site({ app: { dependsOn: [MIGRATED], update: { order } }, migrate: STEP });
    site.deploy({ migrate: "ends" });
    await site.serve(40);
    const isMigrated = () =>
      site.state
        .tasksOfSlot("j", "migrate", 1)
        .some((task) => task.state === "complete" && task.spec.image === "ends-2");
    site.statusOf = () => Math.max(site.statusOfApp(), isMigrated() ? status : 200);
    site.deploy({ app: "500", migrate: "ends-2" });
    await site.untilQuiet();
    expect(site.shown).toMatchObject(outcome);
  });
});

test("a backend with uploads and a database goes back", async () => {
  const app = { ...needs("db"), volumes: [VOLUME] };
  const site = await running({ app, db: {} });
  site.deploy({ app: "500" });
  await site.untilQuiet();
  await site.serve(10);
  expect(site.imagesOf("app")).toEqual(["v1"]);
});

test("a worker goes back with the backend whose image it has", async () => {
  const site = await running({ app: {}, worker: needs("app") });
  site.deploy({ app: "500", worker: "500" });
  await site.untilQuiet();
  expect([site.imagesOf("app"), site.imagesOf("worker")]).toEqual([["v1"], ["v1"]]);
});

test("the site recovers if one of two new backends is bad", async () => {
  const site = await running({ app: {}, api: {} }, needs("app", "api"));
  site.deploy({ app: "500", api: "v2" });
  await site.untilQuiet();
  expect(site.imagesOf("app")).toEqual(["v1"]);
});

describe.for([
  ["three replicas", { ...needs("app"), replicas: 3 }],
  ["one that stops first", { ...needs("app"), replicas: 1, update: { order: "stop-first" } }],
] as const)("a release that also changes a frontend with %s", ([, web]) => {
  async function released(webImage: string, appImage: string, statusOf?: (site: Site) => Status) {
    const site = await running({ app: {} }, web);
    site.statusOf = statusOf?.(site) ?? site.statusOf;
    site.web.image = webImage;
    site.deploy({ app: appImage });
    await site.serve(12);
    site.failOver();
    expect(await site.untilQuiet()).toBeLessThan(100);
    return [...site.imagesOf("web"), ...site.imagesOf("app")];
  }

  test.for(["500", "503"])("goes back whole if the backend gives %s", async (image) => {
    expect(await released("v2", image)).toEqual(["v1", "v1"]);
  });

  test("goes back whole if only the new frontend fits the backend, and fails", async () => {
    expect(await released("500", "v2", fitting)).toEqual(["v1", "v1"]);
  });

  test("keeps a backend that the old frontend fits", async () => {
    expect(await released("500", "v2", () => (task) => Number(task.spec.image) || 200)).toEqual([
      "v1",
      "v2",
    ]);
  });
});

test.for([0, 1, 2, 3, 4, 5, 6, 7, 8].flatMap((lateS) => [0, 10_000].map((ms) => [lateS, ms])))(
  "a backend goes back beside a frontend that is %i s late and drains for %i ms",
  async ([lateS = 0, drainMs = 0]) => {
    const site = await running({ app: {} }, { replicas: 1 });
    site.listen({ app: 0 });
    await site.serve(1);
    site.drainMs = drainMs;
    site.web.image = "v2";
    for (const { id } of site.state.nodes.values()) site.troubles.set(`${id} web`, "pulling");
    site.deploy({ app: "500" });
    await site.serve(lateS);
    site.troubles.clear();
    expect(await site.untilQuiet()).toBeLessThan(100);
    expect(site.imagesOf("app")).toEqual(["v1"]);
  },
);

test.for([
  ["a release of its own", {}],
  ["the explicit default", { update: { failureAction: "rollback" } }],
] as const)("a backend with %s goes back during the update of its frontend", async ([, app]) => {
  const site = await running({ app }, { ...needs("app"), replicas: 3 });
  site.web.image = "v2";
  if (!("update" in app)) site.deploy();
  await site.serve(2);
  site.deploy({ app: "500" });
  await site.untilQuiet();
  expect(site.imagesOf("app")).toEqual(["v1"]);
});

test("a backend stays if its old version does not fit the migrated data", async () => {
  const site = new Site({ app: { dependsOn: [MIGRATED] }, migrate: STEP });
  site.deploy({ migrate: "ends" });
  await site.serve(40);
  const isMigrated = () =>
    site.state
      .tasksOfSlot("j", "migrate", 1)
      .some((task) => task.state === "complete" && task.spec.image === "ends-2");
  const isWarm = ({ service, spec, startedAtMs }: Task) =>
    service === "app" && spec.image === "v2" && site.now >= (startedAtMs ?? Infinity) + 10_000;
  site.statusOf = ({ spec }) =>
    Number(spec.image) || (!isMigrated() || site.live("j").some(isWarm) ? 200 : 503);
  site.web.image = "500";
  site.deploy({ app: "v2", migrate: "ends-2" });
  await site.untilQuiet();
  expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v1"], ["v2"]]);
});

test("a backend goes back although its only frontend is replaced meanwhile", async () => {
  const site = await running({ app: {} }, { ...needs("app"), replicas: 1 });
  site.deploy({ app: "500" });
  await site.serve(12);
  for (const task of site.live("j").filter(({ service }) => service === "web"))
    site.report(task, "failed");
  await site.untilQuiet();
  expect(site.imagesOf("app")).toEqual(["v1"]);
});

test("a backend does not wait for a frontend that is scaled to 0", async () => {
  const site = await running();
  site.web.changes = { ...needs("app"), replicas: 0 };
  site.deploy({ app: "v2" });
  expect(await site.untilQuiet()).toBeLessThan(15);
  expect(site.imagesOf("app")).toEqual(["v2"]);
});

test("a backend goes back with a frontend that does not start", async () => {
  const site = await running();
  site.web.image = "v2";
  site.deploy({ app: "500" });
  for (let second = 0; second < 60; second++) {
    for (const task of site.live("j")) if (task.spec.image === "v2") site.report(task, "failed");
    await site.serve(1);
  }
  expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v1"], ["v1"]]);
});

test("a backend goes back with the service between it and the frontend", async () => {
  const site = await running({ app: needs("api"), api: {} });
  site.statusOf = () => (site.imagesOf("api").includes("v1") ? 200 : 500);
  site.deploy({ app: "v2", api: "500" });
  await site.untilQuiet();
  expect([site.imagesOf("app"), site.imagesOf("api")]).toEqual([["v1"], ["v1"]]);
});

test.for([120_000, 300_000])(
  "a backend goes back soon, although another one waits %i ms between its replicas",
  async (delayMs) => {
    const api = { replicas: 4, update: { delayMs } };
    const site = await running({ app: {}, api }, { ...needs("app"), replicas: 1 });
    site.listen({ app: 0, api: 0 });
    await site.serve(1);
    site.web.image = "v2";
    site.deploy({ app: "500", api: "v2" });
    await site.serve(100);
    expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v1"], ["v1"]]);
  },
);

test.for([
  ["alone", "v1"],
  ["with the frontend", "v2"],
] as const)(
  "a second release goes back during a frontend's update, if the first came %s",
  async ([, joint]) => {
    const web = { ...needs("app"), replicas: 3, update: { delayMs: 200_000 } };
    const site = await running({ app: {}, worker: {} }, web);
    await site.untilQuiet();
    site.web.image = "w2";
    for (const app of [joint, "v2"]) {
      site.deploy({ app, worker: app });
      await site.serve(30);
    }
    site.deploy({ app: "500", worker: "500" });
    await site.untilQuiet();
    expect([site.imagesOf("app"), site.imagesOf("worker")]).toEqual([["v2"], ["v2"]]);
  },
);

test.for([
  ["v2", "v2"],
  ["500", "v1"],
] as const)(
  "a backend %s does not wait for a lost frontend that waits for it",
  async ([app, kept]) => {
    const site = await running({ app: {} }, { ...needs("app"), replicas: 1 });
    site.web.image = "v2";
    site.deploy({ app });
    while (site.imagesOf("app").join() !== app) await site.serve(1);
    for (const { id } of site.state.nodes.values()) site.troubles.set(`${id} web`, "pulling");
    for (const task of site.live("j")) if (task.service === "web") site.report(task, "failed");
    await site.serve(20);
    expect(site.shown?.state).not.toBe("running");
    site.troubles.clear();
    expect(await site.untilQuiet()).toBeLessThan(100);
    expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([[kept], [kept]]);
  },
);

test.for([2, 3, 5])(
  "a rollback ends on a backend that fits the old one of %i frontends",
  async (replicas) => {
    const site = await running(
      { app: {} },
      { ...needs("app"), replicas, update: { delayMs: 200_000 } },
    );
    await site.untilQuiet();
    site.statusOf = ({ spec }) =>
      spec.image === "v1" && site.imagesOf("app").join() === "v2" ? 502 : site.statusOfApp();
    site.web.image = "w2";
    for (const app of ["v1", "v2"]) {
      site.deploy({ app });
      await site.serve(30);
    }
    site.deploy({ app: "500" });
    await site.untilQuiet();
    expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v1"], ["v1"]]);
  },
);

describe.for([
  ["a progress deadline", { progressDeadlineMs: 900_000 }],
  ["data", { ...needs("db"), volumes: [VOLUME] }],
] as const)("a backend with %s", ([, app]) => {
  test.for([
    ["v1", 120, "v2"],
    ["v2", 120, "v2"],
    ["v2", Infinity, "v1"],
  ] as const)("behind a frontend %s gives 503 for %s s", async ([web, slowS, kept]) => {
    const site = await running({ app, db: {} });
    const warmAtMs = site.now + 1_000 * slowS;
    site.statusOf = () => (site.imagesOf("app").join() === "v2" && site.now < warmAtMs ? 503 : 200);
    site.web.image = web;
    site.deploy({ app: "v2" });
    await site.untilQuiet();
    await site.serve(10);
    expect(site.imagesOf("app")).toEqual([kept]);
  });
});

describe("an update is not blamed", () => {
  test("for the frontend of a later release", async () => {
    const site = await running();
    site.statusOf = fitting(site);
    for (const image of ["v2", "500"]) {
      site.web.image = image;
      site.deploy({ app: "v2" });
      await site.untilQuiet();
    }
    expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v2"], ["v2"]]);
  });

  test.for([
    ["the same release", "v1"],
    ["the next release", "v2"],
  ] as const)("for an outage while its frontend gets %s", async ([, first]) => {
    const site = await running();
    site.statusOf = fitting(site);
    site.web.image = first;
    site.deploy({ app: first });
    await site.untilQuiet();
    site.statusOf = () => 200;
    site.web.image = "v3";
    site.deploy({ app: "v2" });
    await site.serve(2);
    while (site.shown?.state === "running") await site.serve(1);
    site.statusOf = () => 500;
    await site.serve(100);
    expect(site.rollout).toMatchObject({ kind: "update", state: "running" });
    site.statusOf = () => 200;
    await site.untilQuiet();
    expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v3"], ["v2"]]);
  });

  test("if the site was broken before", async () => {
    const site = await running();
    site.statusOf = () => 500;
    site.deploy({ app: "v2" });
    expect(await site.untilQuiet()).toBeLessThan(10);
    expect(site.imagesOf("app")).toEqual(["v2"]);
  });

  test.for([
    ["a worker that no frontend needs", "worker"],
    ["a database that starts slowly", "db"],
    ["a database that needs another service", "queue"],
  ] as const)("if it is of %s", async ([, name]) => {
    const db = { volumes: [VOLUME] };
    const queue = { volumes: [{ ...VOLUME, name: "queue" }], ...needs("db") };
    const site = await running({ app: needs("db", "queue"), db, queue, worker: {} });
    site.statusOf = () => (site.imagesOf(name).includes("v2") ? 500 : 200);
    site.deploy({ [name]: "v2" });
    await site.untilQuiet();
    expect(site.imagesOf(name)).toEqual(["v2"]);
  });

  test("if the old frontend does not fit it, and the new one does", async () => {
    const site = await running();
    site.statusOf = fitting(site);
    site.web.image = "v2";
    site.deploy({ app: "v2" });
    expect(await site.untilQuiet()).toBeLessThan(30);
    expect([site.imagesOf("web"), site.imagesOf("app")]).toEqual([["v2"], ["v2"]]);
  });

  test.for(["v1", "v2"])("if it takes four minutes to listen, for a frontend %s", async (web) => {
    const site = await running();
    site.listen({ app: 0 });
    await site.serve(1);
    site.listen({ app: 240 });
    const serves = () => site.live("j").some((it) => it.service === "app" && it.listens?.length);
    site.statusOf = () => (serves() ? 200 : 502);
    site.web.image = web;
    site.deploy({ app: "v2" });
    expect(await site.untilQuiet()).toBeGreaterThan(230);
    expect(site.imagesOf("app")).toEqual(["v2"]);
  });

  test.for([
    ["depends on it", needs("api"), undefined],
    ["takes long to pull", {}, "pulling"],
  ] as const)("if it must change with a backend that %s", async ([, app, trouble]) => {
    const site = await running({ app, api: {} }, {});
    site.listen({ app: 0, api: 0 });
    await site.serve(1);
    site.statusOf = () => (site.imagesOf("app").join() === site.imagesOf("api").join() ? 200 : 500);
    site.deploy({ app: "v2", api: "v2" });
    if (trouble !== undefined)
      for (const { id } of site.state.nodes.values()) site.troubles.set(`${id} app`, trouble);
    await site.serve(60);
    site.troubles.clear();
    await site.untilQuiet();
    expect([site.imagesOf("app"), site.imagesOf("api")]).toEqual([["v2"], ["v2"]]);
  });

  test.for([{}, needs("app")])("for a new frontend, while %j still pulls", async (api) => {
    const site = await running({ app: {}, api });
    site.listen({ app: 0, api: 0 });
    await site.serve(1);
    site.statusOf = () => (site.imagesOf("app").join() === site.imagesOf("api").join() ? 200 : 500);
    site.web.image = "v3";
    site.deploy({ app: "v2", api: "v2" });
    for (const { id } of site.state.nodes.values()) site.troubles.set(`${id} api`, "pulling");
    await site.serve(60);
    site.troubles.clear();
    await site.untilQuiet();
    expect(["web", "app", "api"].flatMap((name) => site.imagesOf(name))).toEqual([
      "v3",
      "v2",
      "v2",
    ]);
  });

  test.for([
    ["waits for a step", { dependsOn: [MIGRATED] }, 0, 0],
    ["opens its port late", {}, 200, 0],
    ["drains its replicas", { replicas: 3 }, 0, 30_000],
  ] as const)("for a new frontend, while another backend %s", async ([, api, lateS, drainMs]) => {
    const site = new Site({ app: {}, api, migrate: STEP });
    site.deploy({ migrate: "ends" });
    site.listen({ app: 0, api: 0 });
    await site.serve(40);
    site.listen({ app: 0, api: lateS });
    site.drainMs = drainMs;
    const lags = () =>
      site
        .live("j")
        .some(
          (it) =>
            it.service === "api" && isUp(it) && (it.spec.image === "v1" || !it.listens?.length),
        );
    // A closed port gives a 502, and a 500 would be the backend's own failure.
    const failure = lateS > 0 ? 502 : 500;
    site.statusOf = () => (site.imagesOf("app").includes("v2") && lags() ? failure : 200);
    site.web.image = "w2";
    for (const { id } of site.state.nodes.values()) site.troubles.set(`${id} migrate`, "pulling");
    site.deploy({ app: "v2", api: "a2", migrate: "ends-2" });
    await site.serve(60);
    site.troubles.clear();
    await site.untilQuiet();
    expect(["web", "app", "api"].flatMap((name) => site.imagesOf(name))).toEqual([
      "w2",
      "v2",
      "a2",
    ]);
  });

  test("while the database is down", async () => {
    const site = await running({ app: {}, db: { volumes: [VOLUME] } });
    site.deploy({ app: "v2" });
    await site.serve(2);
    const db = present(
      site.live("j").find(({ service }) => service === "db"),
      "it runs",
    );
    site.report(db, "running", { healthy: false });
    site.statusOf = () => 500;
    await site.serve(100);
    expect(site.shown?.message).toMatch(/waits for the end of an outage/);
    site.report(db, "running", { healthy: true });
    site.statusOf = () => 200;
    await site.untilQuiet();
    expect(site.imagesOf("app")).toEqual(["v2"]);
  });

  test("if it has come through the Docker API", async () => {
    const site = await running();
    const ifIndex = site.state.serviceRecord("j", "app")?.modifiedIndex ?? 0;
    const service = serviceSpec("app", { image: "500" });
    site.apply({ kind: "service-put", job: "j", service, ifIndex });
    await site.untilQuiet();
    expect(site.imagesOf("app")).toEqual(["500"]);
  });
});
