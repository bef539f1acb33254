import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import type { WhatIfView } from "../../contract/what-if.ts";
import { present } from "../../lib/assert.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { LossScene } from "../../test/fixtures/loss-scenes.ts";
import { orch } from "../../test/fixtures/orch-process.ts";
import { startDevCluster } from "../dev/cluster.ts";

const SHOP = `
services:
  web: {image: web, deploy: {replicas: 3}, depends_on: [db]}
  db: {image: db, volumes: ["db:/db"], deploy: {placement: {constraints: [node.labels.disk == ssd]}}}
volumes: {db: {}}`;

async function serve(scene: LossScene) {
  const server = await ApiServer.of(scene.world, scene.manager);
  onTestFinished(() => server.stop());
  const ORCH_HOST = `unix://${server.api.addresses.socketPath}`;
  return { server, run: (...words: string[]) => orch(["status", ...words], { ORCH_HOST }) };
}

test("it names what stops and the lines that prevent it, and changes nothing", async () => {
  const scene = new LossScene({
    nodes: { b: { labels: { disk: "ssd" } }, c: {} },
    files: { shop: SHOP },
  });
  const { run, server } = await serve(scene);
  const hash = scene.state.hash();
  expect(await run("--what-if")).toMatchObject({
    code: 2,
    stdout: `b is a single point of failure

If b dies:
  critical: shop.db stops until somebody acts
    The data shop_db is on this machine. Needed by shop.web.
    Mirror the data, and lose no confirmed write, with the snippet for shop below and: orch node label a disk=ssd
  critical: All of shop_db is lost
    It has no backup, and no copy on a node that is up.
    Mirror the data, and lose no confirmed write, with the snippet for shop below and: orch node label a disk=ssd

If a or c dies, nothing stops.

Snippet for shop (merge it into the job's file, or add it with -f):

volumes:
  db:
    x-orch: { mirror: true }

Its price:
  - With a mirror, the services with data restart once, and then share one node. Each commit waits for the mirror, and the data needs its size there too. Over a slow or distant link, \`copies\` are better, and lose the latest writes. A service that replicates itself is better if it must not restart when a node fails.
`,
  });
  expect(await run("--what-if", "c")).toMatchObject({
    code: 0,
    stdout: "If c dies, nothing stops.\nOther replicas serve for shop.web.\n",
  });
  expect((await run("--what-if", "-q")).stdout).toBe("service-stops b\ndata-lost b\n");
  expect(scene.state.hash()).toBe(hash);
  expect(server.backend.asked.filter(({ kind }) => kind !== "read")).toEqual([]);

  const view: WhatIfView = JSON.parse((await run("--what-if", "b", "--json")).stdout);
  const advice = present(view.nodes[0]?.findings[0]?.prevention, "there is advice");
  scene.follow({ ...advice, edits: [] }, "b");
  scene.paste(view.snippets ?? []);
  const after = await run("--what-if");
  expect(after.code).toBe(0);
  expect(after.stdout).toMatch(
    /shop.db stops for a moment\n.*Its mirror on a takes over with every confirmed write/,
  );
});

test("an unknown node and a dead node are errors", async () => {
  const scene = new LossScene({ nodes: { one: {}, two: {}, four: { mayVote: false } }, files: {} });
  const { run } = await serve(scene);
  const error = async (node: string): Promise<string> => {
    const { code, stderr } = await run("--what-if", node);
    return `${code} ${stderr}`;
  };
  expect(await error("tow")).toMatch(/^1 .*no node "tow".*two/s);
  scene.lose("four");
  expect(await error("four")).toMatch(/^1 .*four is down already/);
  expect((await run("--what-if")).stdout).toBe("If a, one or two dies, nothing stops.\n");
});

test("on real nodes, what it predicts comes true", async () => {
  const cluster = await startDevCluster({ nodes: 3, driver: "process" });
  onTestFinished(async () => {
    await cluster.stop();
  });
  const run = (...words: string[]) => orch(words, { ORCH_HOST: cluster.hosts.join(",") });
  const file = join(cluster.folder, "compose.yaml");
  const idle = { command: "sleep 600" };
  const pinned = { ...idle, deploy: { placement: { constraints: ["node.hostname == n3"] } } };
  const preferring = {
    ...idle,
    "x-orch": { affinity: [{ expr: "node.hostname == n3", weight: 100 }] },
  };
  const services = { web: { ...idle, deploy: { replicas: 3 } }, db: pinned, mail: preferring };
  writeFileSync(file, JSON.stringify({ name: "j", services }));
  expect(await run("run", file)).toMatchObject({ code: 0 });
  const findings = async (): Promise<unknown> => {
    const view: WhatIfView = JSON.parse((await run("status", "--what-if", "n3", "--json")).stdout);
    return view.nodes[0]?.findings.map((each) => `${each.code} ${each.services.join()}`);
  };
  // The voters are chosen a moment after the nodes have joined.
  await expect.poll(findings).toEqual(["service-stops j.db", "service-pauses j.mail"]);
  cluster.nodes.find(({ name }) => name === "n3")?.kill("SIGKILL");
  const running = async (): Promise<readonly string[]> => {
    const tasks: readonly TaskView[] = JSON.parse((await run("ps", "--json")).stdout || "[]");
    return tasks
      .filter(({ state, nodeName }) => state === "running" && nodeName !== "n3")
      .map(({ service }) => service);
  };
  await expect.poll(running, { timeout: 60_000 }).toEqual(["mail", "web", "web", "web"]);
  expect((await run("status", "--what-if")).stdout).toMatch(
    /If n1 or n2 dies:\n.*loses its quorum\n.*Down already: n3/,
  );
});
