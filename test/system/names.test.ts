import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { nameOf } from "../../runtime/docker/address.ts";
import { connect } from "../../runtime/docker/client.ts";
import { type PrivateEngine, startPrivateEngine } from "../fixtures/docker-engine.ts";
import { patient, RealCluster } from "../fixtures/real-cluster.ts";

const IMAGE = "orch-test/httpd:1";

/** Each job has its own service `db`. `web` exits as soon as it reaches `db` by name. */
const SHOP = `
services:
  db:
    image: ${IMAGE}
    command: httpd -f -p 80 -h /bin
    stop_grace_period: 1s
    networks: {default: {aliases: [database]}}
  web:
    image: ${IMAGE}
    command: [sh, -c, "until nc -w 5 db 80 </dev/null && nc -w 5 database 80 </dev/null; do sleep 0.2; done"]
`;

let engine: PrivateEngine | null = null;
let cluster: RealCluster | null = null;

beforeAll(async () => {
  engine = await startPrivateEngine();
  await engine.importBusybox(IMAGE);
  cluster = await RealCluster.start({
    nodes: 1,
    flags: ["--driver", "docker"],
    environment: { DOCKER_HOST: `unix://${nameOf(engine.address)}` },
  });
});

afterAll(async () => {
  await cluster?.stop();
  await engine?.stop();
});

async function networks(): Promise<readonly string[]> {
  const client = connect(present(engine, "an engine runs").address);
  const listed = await client.listNetworks({ filters: { label: ["orch.cluster"] } });
  return listed.map(({ Name }) => Name).toSorted();
}

test("services find each other by name, and a killed node leaves no network behind", async () => {
  const busy = present(cluster, "a cluster runs");
  const node = busy.node(1);
  for (const job of ["shop", "blog"]) {
    expect(await busy.put(node, job, SHOP)).toMatchObject({ status: 200 });
  }
  await vi.waitFor(async () => {
    const tasks = await node.get<TaskView[]>("/v1/tasks?all=true");
    const states = tasks.map(({ slot, state }) => `${slot} ${state}`).toSorted();
    expect(states).toEqual([
      "blog.db.1 running",
      "blog.web.1 complete",
      "shop.db.1 running",
      "shop.web.1 complete",
    ]);
  }, patient);
  expect(await networks()).toEqual(["blog_default", "shop_default"]);

  expect(await node.orch("job", "rm", "--force", "shop")).toMatchObject({ code: 0 });
  await node.end("SIGKILL");
  await node.restart();
  await vi.waitFor(async () => expect(await networks()).toEqual(["blog_default"]), patient);
}, 120_000);
