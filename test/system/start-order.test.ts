import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { connect } from "../../runtime/docker/client.ts";
import type { DockerEngine } from "../fixtures/docker-engine.ts";
import { startDockerEngine } from "../fixtures/docker-engine.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";

/** A database, its migration, and a service that needs both, on three nodes. */

const IMAGE = "orch-test/order:1";
const FOREVER = "trap 'exit 0' TERM; while :; do sleep 0.1; done";
/** How long the database needs after its start until its health check can pass. */
const UP_AFTER_MS = 1_000;
const PLACEMENT = "{constraints: [node.hostname != n3]}";
const SHOP = `
services:
  web:
    image: ${IMAGE}
    command: [sh, -c, "${FOREVER}"]
    stop_grace_period: 1s
    deploy: {replicas: 2, placement: ${PLACEMENT}}
    depends_on:
      db: {condition: service_healthy}
      setup: {condition: service_completed_successfully}
  setup:
    image: ${IMAGE}
    command: [sh, -c, "sleep 1"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: ${IMAGE}
    command: [sh, -c, "sleep ${UP_AFTER_MS / 1_000}; echo >/tmp/up; ${FOREVER}"]
    stop_grace_period: 1s
    healthcheck: {test: "ls /tmp/up", interval: 200ms, retries: 2, start_period: 30s, start_interval: 200ms}
    deploy: {restart_policy: {delay: 500ms}, placement: ${PLACEMENT}}
`;

let engine: DockerEngine | null = null;
let started: RealCluster | null = null;

beforeAll(async () => {
  engine = await startDockerEngine();
  await engine.importBusybox(IMAGE);
  const { address } = engine;
  const host =
    address.kind === "socket" ? `unix://${address.path}` : `tcp://${address.host}:${address.port}`;
  started = await RealCluster.start({
    nodes: 3,
    flags: ["--driver", "docker"],
    environment: { DOCKER_HOST: host },
  });
});

afterAll(async () => {
  for (const { id } of await containers().catch(() => []))
    await docker().getContainer(id).remove({ force: true });
  await started?.stop();
  await engine?.stop();
});

function docker(): ReturnType<typeof connect> {
  return connect(present(engine, "an engine runs").address);
}

function cluster(): RealCluster {
  return present(started, "the cluster runs");
}

interface Run {
  readonly id: string;
  readonly service: string;
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
}

/** The containers of this test's nodes, with the times of their last runs. */
async function containers(): Promise<readonly Run[]> {
  const own = new Set(cluster().nodes.map(({ id }) => id));
  const listed = await docker().listContainers({ all: true });
  const found = listed.filter(({ Labels }) => own.has(Labels["orch.node"] ?? ""));
  return Promise.all(
    found.map(async ({ Id: id, Labels }) => {
      const { State: state } = await docker().getContainer(id).inspect();
      return {
        id,
        service: Labels["orch.service"] ?? "",
        startedAtMs: Date.parse(state.StartedAt),
        finishedAtMs: Date.parse(state.FinishedAt),
      };
    }),
  );
}

async function tasks(): Promise<readonly TaskView[]> {
  const asked = present(cluster().running[0], "a node runs");
  return asked.get<TaskView[]>("/v1/tasks?job=shop&all=true");
}

function newest(all: readonly TaskView[], slot: string): TaskView {
  return present(
    all.findLast((task) => task.slot === `shop.${slot}`),
    `${slot} has a task`,
  );
}

/** Waits until everything runs as it should, and returns the newest tasks of `web` and `db`. */
async function settled(): Promise<{ readonly web: TaskView; readonly db: TaskView }> {
  return vi.waitFor(async () => {
    const all = await tasks();
    const [web, db, setup] = [newest(all, "web.1"), newest(all, "db.1"), newest(all, "setup.1")];
    expect(web).toMatchObject({ state: "running", pause: null });
    expect(newest(all, "web.2")).toMatchObject({ state: "running", pause: null });
    expect(db).toMatchObject({ state: "running", healthy: true });
    expect(setup).toMatchObject({ state: "complete", attempts: 1 });
    return { web, db };
  }, patient);
}

test("services start in their order, whatever their nodes are", async () => {
  const submitted = await cluster().put(cluster().node(2), "shop", SHOP);
  expect(submitted).toMatchObject({ status: 200 });
  await vi.waitFor(async () => {
    expect(newest(await tasks(), "web.1").message).toMatch(/^waits for (?:db|setup) to/u);
  }, patient);
  await settled();
  const runs = await containers();
  const [db, setup] = ["db", "setup"].map((name) =>
    present(
      runs.find(({ service }) => service === name),
      `${name} has a container`,
    ),
  );
  const web = runs.filter(({ service }) => service === "web").map((run) => run.startedAtMs);
  expect(setup?.startedAtMs).toBeGreaterThan((db?.startedAtMs ?? Infinity) + UP_AFTER_MS);
  expect(Math.min(...web)).toBeGreaterThan(setup?.finishedAtMs ?? Infinity);
});

test("an unhealthy task restarts on its node, and the others keep running", async () => {
  const before = await settled();
  const run = present(
    (await containers()).find(({ service }) => service === "db"),
    "db runs",
  );
  const removal = await docker()
    .getContainer(run.id)
    .exec({ Cmd: ["sh", "-c", "mv /tmp/up /tmp/x"] });
  await removal.start({ Detach: true });
  const asked = cluster().node(1);
  await vi.waitFor(async () => {
    const { stdout } = await asked.orch("events", "--job", "shop");
    expect(stdout).toContain("its health check fails: exit code 1: «ls: /tmp/up");
  }, patient);
  const after = await settled();
  expect(after.db).toMatchObject({ id: before.db.id, attempts: before.db.attempts + 1 });
  expect(after.web).toMatchObject({ id: before.web.id, attempts: before.web.attempts });
});

test("after a power failure, the services start in their order again", async () => {
  const before = await settled();
  await Promise.all(cluster().nodes.map((node) => node.end("SIGKILL")));
  for (const { id, service } of await containers()) {
    if (service !== "setup") await docker().getContainer(id).kill();
  }
  // A node that is late loses its tasks. The two with tasks cannot be, since a quorum needs both.
  await Promise.all([1, 2].map((number) => cluster().node(number).restart()));
  await cluster().node(3).restart();
  const after = await vi.waitFor(async () => {
    const now = await settled();
    expect(now.db.attempts).toBe(before.db.attempts + 1);
    expect(now.web.attempts).toBe(before.web.attempts + 1);
    return now;
  }, patient);
  expect([after.db.id, after.web.id]).toEqual([before.db.id, before.web.id]);
  const runs = await containers();
  const db = present(
    runs.find(({ service }) => service === "db"),
    "db runs",
  );
  const web = runs.filter(({ service }) => service === "web").map((run) => run.startedAtMs);
  expect(Math.min(...web)).toBeGreaterThan(db.startedAtMs + UP_AFTER_MS);
});

test("a stopped job starts again, without its migration", async () => {
  expect(await cluster().node(3).orch("stop", "shop")).toMatchObject({ code: 0 });
  await vi.waitFor(async () => {
    const all = await tasks();
    expect(all.filter(({ finishedAt }) => finishedAt === null)).toEqual([]);
  }, patient);
  const ends = await tasks();
  const [web, db] = [newest(ends, "web.1"), newest(ends, "db.1")];
  expect(Date.parse(db.finishedAt ?? "")).toBeGreaterThanOrEqual(Date.parse(web.finishedAt ?? ""));
  const again = await cluster().node(3).orch("start", "shop");
  expect(again).toMatchObject({
    code: 0,
    stderr: "Job shop was asked to start. `orch job status shop` shows whether it runs.\n",
  });
  await settled();
  expect((await tasks()).filter(({ service }) => service === "setup")).toHaveLength(1);
  const backup = join(cluster().folder, "backup");
  expect(await cluster().node(1).orch("cluster", "backup", backup, "--plain")).toMatchObject({
    code: 0,
  });
  expect(await cluster().node(1).orch("stop", "shop")).toMatchObject({ code: 0 });
  const restored = await cluster().node(1).orch("cluster", "restore", backup);
  expect(restored.stdout).toMatch(/^restored job shop, version \d+\n$/u);
  await settled();
});
