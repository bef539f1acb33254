import { expect, test, vi } from "vitest";
import type { ServiceSpec } from "../../../../state/spec.ts";
import type { TaskReport, TaskState } from "../../../../state/tasks/task.ts";
import { jobPut, serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import {
  backendOf,
  type DockerAnswer,
  dockerRequest,
  type Surroundings,
} from "../../../../test/fixtures/docker-api.ts";
import { OVERLAY_ON } from "../../../../test/fixtures/overlay-facts.ts";
import { RollingCluster } from "../../../../test/fixtures/rolling-cluster.ts";
import type { Resolution } from "../../../features/images/resolver.ts";
import type { Backend } from "../../backend.ts";
import { loginIn } from "./registry-auth.ts";

type Json = DockerAnswer["body"];

async function get(cluster: TestCluster, path: string): Promise<Json> {
  return (await dockerRequest(cluster, `GET ${path}`)).body;
}

function tasks(cluster: TestCluster, filters: object = {}): Promise<Json[]> {
  return get(cluster, `/tasks?filters=${encodeURIComponent(JSON.stringify(filters))}`);
}

function create(
  cluster: TestCluster,
  Name: string,
  fields: object = {},
  around: Surroundings = {},
): Promise<DockerAnswer> {
  const TaskTemplate = { ContainerSpec: { Image: "r.io/team/app:1" } };
  return dockerRequest(cluster, "POST /services/create", { Name, TaskTemplate, ...fields }, around);
}

async function update(
  cluster: TestCluster,
  { image, query = "", ...fields }: { image?: string; query?: string; Mode?: object },
  around: Surroundings = {},
): Promise<DockerAnswer> {
  const { Spec, Version } = await get(cluster, "/services/j_web");
  if (image !== undefined) Spec.TaskTemplate.ContainerSpec.Image = image;
  const line = `POST /services/j_web/update?version=${Version.Index}&${query}`;
  return dockerRequest(cluster, line, { ...Spec, ...fields }, around);
}

const scale = (Replicas: number): { Mode: object } => ({ Mode: { Replicated: { Replicas } } });
const header = (auth: unknown): string => Buffer.from(JSON.stringify(auth)).toString("base64url");
const publishing = (PublishMode: string): object => ({
  EndpointSpec: { Ports: [{ TargetPort: 1, PublishedPort: 80, PublishMode }] },
});

function running(web: Partial<ServiceSpec> = {}): TestCluster {
  const cluster = new TestCluster();
  cluster.admitWith("a", { overlay: OVERLAY_ON });
  cluster.put("j", serviceSpec("web", web), serviceSpec("db"));
  cluster.settle();
  return cluster;
}

/** Whether a task is up in each place that the CLI waits for. */
async function hasConverged(cluster: TestCluster): Promise<boolean> {
  const { Spec } = await get(cluster, "/services/j_web");
  const all = await tasks(cluster, { service: ["j_web"], "_up-to-date": ["true"] });
  const up = all.filter(
    (task) => task.DesiredState === "running" && task.Status.State === "running",
  );
  const [known, filled] = [all, up].map(
    (list) => new Set(list.map((task) => task.Slot ?? task.NodeID)).size,
  );
  return filled === (Spec.Mode.Replicated?.Replicas ?? known);
}

test.each([
  ["Docker-Client/20.10.24 (linux)", 5],
  ["Go-http-client/1.1", 5],
  ["Docker-Client/28.0.1 (linux)", undefined],
])("if %s leaves out a newer field in version 1.41, it is %s", async (agent, expected) => {
  const cluster = running();
  const TaskTemplate = { ContainerSpec: { Image: "a", OomScoreAdj: 5 } };
  await create(cluster, "a", { TaskTemplate });
  const { Spec, Version } = await get(cluster, "/services/a");
  delete Spec.TaskTemplate.ContainerSpec.OomScoreAdj;
  const line = `POST /v1.41/services/a/update?version=${Version.Index}`;
  await dockerRequest(cluster, line, Spec, { headers: { "user-agent": agent } });
  const { ContainerSpec } = (await get(cluster, "/services/a")).Spec.TaskTemplate;
  expect(ContainerSpec.OomScoreAdj).toBe(expected);
});

test.each<[string, Partial<ServiceSpec>, string]>([
  ["v2", {}, "completed"],
  ["v2", { type: "system", replicas: 1 }, "completed"],
  ["missing", {}, "rollback_completed"],
  ["dies", { type: "system", replicas: 1 }, "rollback_completed"],
  ["dies", { update: { order: "stop-first" } }, "rollback_completed"],
  ["dies", { update: { failureAction: "pause" } }, "paused"],
])(
  "an update to %s with %j converges only when all slots have the spec",
  async (image, base, end) => {
    const cluster = new RollingCluster(base);
    await update(cluster, { image });
    expect((await get(cluster, "/services/j_web")).UpdateStatus.State).toBe("updating");
    for (let second = 0; second < 20; second++) {
      const wanted = cluster.state.jobs.get("j")?.spec.services[0]?.image;
      const ready = cluster
        .live("j")
        .filter((task) => task.spec.image === wanted && task.state === "running");
      expect(await hasConverged(cluster)).toBe(ready.length === 3);
      cluster.run(1);
    }
    const { UpdateStatus } = await get(cluster, "/services/j_web");
    expect(UpdateStatus.State).toBe(end);
    expect("CompletedAt" in UpdateStatus).toBe(end !== "paused");
    expect(await hasConverged(cluster)).toBe(end !== "paused");
  },
);

test("a global service converges without a node that is down", async () => {
  const cluster = new RollingCluster({ type: "system", replicas: 1 });
  cluster.liveness("c", "down");
  expect(await hasConverged(cluster)).toBe(true);
});

test("the status of an update is about the last request", async () => {
  const cluster = new RollingCluster({ update: { failureAction: "pause" } });
  const after = async (change: Parameters<typeof update>[1]): Promise<unknown> => {
    expect((await update(cluster, change)).status).toBe(200);
    cluster.run(20);
    return (await get(cluster, "/services/j_web")).UpdateStatus?.State;
  };
  expect(await after({ image: "dies" })).toBe("paused");
  expect(await after({ image: "v1" })).toBe("completed");
  expect(await after({})).toBeUndefined();
  expect(await after({ image: "v2" })).toBe("completed");
  expect(await after({ query: "rollback=previous" })).toBe("rollback_completed");
  cluster.apply({ kind: "job-scale", job: "j", replicas: { web: 4 }, ifVersion: null });
  expect(await get(cluster, "/services/j_web")).not.toHaveProperty("UpdateStatus");
});

test.each<[TaskState, Partial<TaskReport>, string, string | undefined]>([
  ["running", { healthy: false }, "starting", undefined],
  ["running", { healthy: false, pause: "unseen" }, "running", undefined],
  [
    "running",
    { healthy: false, pause: "restart", exitCode: 2 },
    "ready",
    "task: non-zero exit (2)",
  ],
  ["failed", { exitCode: 3, message: "exited with code 3" }, "failed", "task: non-zero exit (3)"],
  ["rejected", { message: "no image" }, "rejected", "no image"],
])("a task that is %s with %j is shown as %s", async (state, report, shown, error) => {
  const cluster = running();
  cluster.report(cluster.task("j", "web", 1), state, report);
  const [{ Status }] = await tasks(cluster, { service: ["j_web"] });
  expect([Status.State, Status.Err]).toEqual([shown, error]);
  const [{ ServiceStatus }] = await get(cluster, "/services?status=1");
  expect(ServiceStatus.RunningTasks).toBe(Number(shown === "running"));
});

test.each([
  [{ service: ["j_web", "j_web"] }, 2],
  [{ name: ["j_web.2"] }, 1],
  [{ label: ["tier=front", "com.docker.stack.namespace=j"] }, 2],
  [{ node: ["a"], "desired-state": ["Running"], runtime: ["container"] }, 3],
  [{ "desired-state": ["shutdown"] }, 0],
  [{ runtime: ["plugin"] }, 0],
])("the filter %j finds %i tasks", async (filters, count) => {
  expect(await tasks(running({ replicas: 2, labels: { tier: "front" } }), filters)).toHaveLength(
    count,
  );
});

test("the tasks of one service are found without a look at all tasks", async () => {
  const cluster = running();
  const all = vi.spyOn(cluster.state.tasks, "values");
  const [task] = await tasks(cluster, { service: ["j_web"] });
  expect(all).not.toHaveBeenCalled();
  for (const reference of [task.ID.slice(0, 8), `j_web.1.${task.ID}`])
    expect(await get(cluster, `/tasks/${reference}`)).toEqual(task);
});

test("a proxy finds the ports and addresses", async () => {
  const cluster = running({ ports: [{ container: 80, host: null, protocol: "tcp" }] });
  const { Endpoint } = await get(cluster, "/services/j_web");
  const [task] = await tasks(cluster, { service: ["j_web"] });
  const ids = [
    (await get(cluster, "/networks/ingress")).Id,
    (await get(cluster, "/networks/j_default")).Id,
  ];
  const Addresses = [expect.stringContaining(`${cluster.task("j", "web", 1).address}/`)];
  expect(Endpoint).toMatchObject({
    Ports: [{ PublishedPort: 30_000 }],
    VirtualIPs: ids.map((NetworkID) => ({ NetworkID })),
  });
  expect(task.NetworksAttachments).toMatchObject(ids.map((ID) => ({ Network: { ID }, Addresses })));
});

test("tasks of removed slots and services are listed until they end, but not for a new service", async () => {
  const cluster = running({ replicas: 2 });
  await update(cluster, scale(1));
  await dockerRequest(cluster, "DELETE /services/j_db");
  const { body } = await create(cluster, "j_db", { Labels: { "com.docker.stack.namespace": "j" } });
  expect(await tasks(cluster, { service: [body.ID] })).toEqual([]);
  expect(await tasks(cluster, { "desired-state": ["remove"] })).toHaveLength(2);
  cluster.settle();
  expect(await tasks(cluster)).toHaveLength(2);
});

test("a job counts its slots from 0, and each execution has its own iteration", async () => {
  const cluster = running({
    type: "batch",
    replicas: 2,
    restart: { ...serviceSpec("web").restart, condition: "none" },
  });
  for (const slot of [1, 2]) cluster.report(cluster.task("j", "web", slot), "complete");
  expect((await get(cluster, "/services?status=1"))[0].ServiceStatus.CompletedTasks).toBe(2);
  await update(cluster, { image: "v2" });
  cluster.settle();
  const { JobStatus } = await get(cluster, "/services/j_web");
  const all = await tasks(cluster, { service: ["j_web"] });
  const now = all.filter((task) => task.JobIteration.Index === JobStatus.JobIteration.Index);
  expect(now.map((task) => task.Slot)).toEqual([undefined, 1]);
});

test.each(["system", "batch", "system-batch"] as const)(
  "only a forced update starts a stopped service of the type %s",
  async (type) => {
    const cluster = running({ type, restart: { ...serviceSpec("a").restart, condition: "none" } });
    cluster.apply({ kind: "job-stop", job: "j", service: "web" });
    expect((await update(cluster, { image: "v2" })).body.Warnings[0]).toContain("--force");
    expect(cluster.state.jobs.get("j")?.stopped).toEqual(["web"]);
    const { Spec } = await get(cluster, "/services/j_web");
    Spec.TaskTemplate.ForceUpdate += 1;
    await update(cluster, Spec);
    expect(cluster.state.jobs.get("j")?.stopped).toEqual([]);
  },
);

test("a stopped service has no replicas, and keeps its count until a client scales it", async () => {
  const cluster = running({ replicas: 3 });
  cluster.apply({ kind: "job-stop", job: "j", service: "web" });
  await update(cluster, { image: "v2" });
  expect((await get(cluster, "/services/j_web")).Spec).toMatchObject(scale(0));
  expect(cluster.state.jobs.get("j")).toMatchObject({
    stopped: ["web"],
    spec: { services: [{ replicas: 3, image: "v2" }, {}] },
  });
  await update(cluster, scale(2));
  cluster.settle();
  expect(cluster.live("j")).toHaveLength(3);
});

test.each([
  ["x", {}, {}, 409, "name conflicts with an existing object: service x already exists"],
  ["y", publishing("ingress"), publishing("host"), 400, "as an ingress port"],
  [
    "y",
    publishing("host"),
    publishing("ingress"),
    400,
    "port '80' is already in use by service 'x'",
  ],
])(
  "the loser of a race for a name or a port hears Swarm's words (%#)",
  async (name, first, second, status, text) => {
    const cluster = running();
    const winner = create(cluster, "x", first);
    // The loser has passed its checks, and waits for a registry.
    const resolve = (): Promise<{ images: []; failures: [] }> =>
      winner.then(() => ({ images: [], failures: [] }));
    const registries = {
      resolve,
      resolveInSeries: resolve,
      advise: async () => [],
      checkLogin: async () => null,
    };
    const loser = create(cluster, name, second, { backend: { registries } });
    const answers = await Promise.all([winner, loser]);
    expect(answers).toMatchObject([
      { status: 201 },
      { status, body: { message: expect.stringContaining(text) } },
    ]);
  },
);

test("only one of two updates from the same version is taken", async () => {
  const cluster = running();
  const answers = await Promise.all([update(cluster, scale(2)), update(cluster, scale(3))]);
  expect(answers).toMatchObject([
    { status: 200 },
    { body: { message: expect.stringContaining("out of sequence") } },
  ]);
});

test("a tag is resolved only if the tasks change anyway", async () => {
  const cluster = running({ image: "app:latest" });
  const resolve = vi.fn<() => Promise<{ images: []; failures: [] }>>(async () => ({
    images: [],
    failures: [],
  }));
  const backend = {
    registries: {
      resolve,
      resolveInSeries: resolve,
      advise: async () => [],
      checkLogin: async () => null,
    },
  };
  await update(cluster, scale(2), { backend });
  expect(resolve).not.toHaveBeenCalled();
  await update(cluster, { image: "v2" }, { backend });
  expect(resolve).toHaveBeenCalledOnce();
});

test.each([
  [{}, 400],
  [{ order: "stop-first" }, 200],
] as const)(
  "an unknown image stops a database only if the client says so: %j",
  async (config, status) => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const volumes = [
      {
        kind: "named",
        name: "data",
        target: "/data",
        readOnly: false,
        driver: null,
        shared: false,
      } as const,
    ];
    const pin = { digest: null, id: `sha256:${"a".repeat(64)}` };
    cluster.apply({
      ...jobPut("j", serviceSpec("web", { volumes, update: config })),
      images: [{ service: "web", source: "engine", pin }],
    });
    cluster.settle();
    expect((await update(cluster, { image: "missing" })).status).toBe(status);
  },
);

test("a client's login is stored for its repository alone", async () => {
  const cluster = running();
  await create(
    cluster,
    "x",
    {},
    { headers: { "x-registry-auth": header({ username: "u", password: "p" }) } },
  );
  expect([...cluster.state.secrets.keys()]).toEqual(["registry:r.io/team/app"]);
  expect(await get(cluster, "/secrets")).toEqual([]);
});

function withPassword(password: string): Surroundings {
  return { headers: { "x-registry-auth": header({ username: "u", password }) } };
}

test("a refused service replaces no login", async () => {
  const cluster = running();
  await create(cluster, "x", {}, withPassword("good"));
  const before = [...cluster.state.secrets.values()];
  expect(before).toHaveLength(1);
  const lateRival = async (): Promise<Resolution> => {
    await create(cluster, "y", {});
    return { images: [], failures: [] };
  };
  const registries = {
    resolve: lateRival,
    resolveInSeries: lateRival,
    advise: async () => [],
    checkLogin: async () => null,
  };
  const answer = await create(
    cluster,
    "y",
    {},
    { ...withPassword("bad"), backend: { registries } },
  );
  expect(answer.status).toBe(409);
  expect([...cluster.state.secrets.values()]).toEqual(before);
});

test.each([
  [{ Username: "u", Password: "p:q" }, "u"],
  [{ auth: btoa("u:p:q") }, "u"],
  [{ username: "u", identitytoken: "p:q" }, "<token>"],
  [{ serveraddress: "r.io" }, null],
  [null, null],
])("the login in %j", (auth, username) => {
  expect(loginIn(header(auth))).toEqual(
    username === null ? null : { kind: "password", username, password: "p:q" },
  );
});

test("a stack leaves a service of its own name alone, also after a restore", async () => {
  const [old, cluster] = [new TestCluster(), new TestCluster()];
  await create(old, "web");
  for (const name of ["web_web", "web_db"])
    await create(old, name, { Labels: { "com.docker.stack.namespace": "web" } });
  for (const { spec, version, stopped, origin } of old.state.jobs.values())
    cluster.apply({ kind: "job-restore", spec, version, stopped, origin });
  const stack = await get(
    cluster,
    '/services?filters={"label":["com.docker.stack.namespace=web"]}',
  );
  for (const { ID } of stack) await dockerRequest(cluster, `DELETE /services/${ID}`);
  expect(stack).toHaveLength(2);
  expect(await get(cluster, "/services")).toMatchObject([{ Spec: { Name: "web" } }]);
});

test.each([
  ["deep", "[".repeat(200) + "]".repeat(200)],
  ["wide", `[${"0,".repeat(30_000)}0]`],
])("a header with too %s JSON is not parsed, and so has no login", (_, more) => {
  expect(loginIn(btoa(`{"username":"u","password":"p","more":${more}}`))).toBeNull();
});

test("a service with a port has the nodes take it, if another program has left it", async () => {
  const cluster = new TestCluster();
  cluster.admit("a");
  const inspector: Backend["inspector"] = {
    ...backendOf(cluster).inspector,
    reclaimPorts: async () => [{ node: "a", port: "80/tcp", program: "nginx" }],
  };
  const EndpointSpec = { Ports: [{ TargetPort: 80, PublishedPort: 80 }] };
  const { body } = await create(cluster, "j_web", { EndpointSpec }, { backend: { inspector } });
  expect(body.Warnings).toContainEqual(expect.stringContaining("port 80/tcp on a, because nginx"));
});
