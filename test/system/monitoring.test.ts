import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { present } from "../../lib/assert.ts";
import { ownHost } from "../fixtures/loopback.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import { orch, spawnOrch } from "../fixtures/orch-process.ts";
import { ProcessCluster } from "../fixtures/process-cluster.ts";
import { need } from "../needs/need.ts";

/* The example with a real Prometheus, and --watch. Later tests use what earlier ones have left. */

const EXAMPLE = join(import.meta.dirname, "../../examples/monitoring");
const SOON = { timeout: 30_000, interval: 100 };
const PROMETHEUS = `${ownHost()}:9090`;

let cluster: ProcessCluster;
const children: ChildProcess[] = [];

function example(name: string): string {
  return readFileSync(join(EXAMPLE, name), "utf8");
}

function node(at: number): NodeProcess {
  return present(cluster.nodes[at], "the cluster has three nodes");
}

function hosts(): { ORCH_HOST: string } {
  return { ORCH_HOST: cluster.nodes.map(({ dataDir }) => `unix://${dataDir}/orch.sock`).join(",") };
}

function promtool(words: readonly string[], input = ""): string {
  const { status, stdout, stderr } = spawnSync("promtool", words, { input, encoding: "utf8" });
  return status === 0 ? "ok" : `${stdout}${stderr}`;
}

/**
 * Starts Prometheus with the example's files. It is no task here, so it scrapes two nodes with
 * their tokens, and it does not wait as long.
 */
function startPrometheus(): void {
  const [head = "", scrape = ""] = example("prometheus.yml").split("scrape_configs:");
  const scrapes = [node(1), node(2)].map(({ name, dataDir, plan }) =>
    scrape
      .replace("job_name: orch", `job_name: ${name}`)
      .replace('"orch.internal:7355"]', `"${plan.api}"]\n        labels: { job: orch }`)
      .replace("static_configs", `bearer_token_file: ${dataDir}/admin.token\n    static_configs`),
  );
  const config = join(cluster.folder, "prometheus.yml");
  writeFileSync(config, `${head.replaceAll("15s", "500ms")}scrape_configs:${scrapes.join("")}`);
  const alerts = example("alerts.yml").replaceAll("for: 1m", "for: 1s");
  writeFileSync(join(cluster.folder, "alerts.yml"), alerts);
  const flags = [
    `--config.file=${config}`,
    `--storage.tsdb.path=${cluster.folder}/prometheus`,
    `--web.listen-address=${PROMETHEUS}`,
  ];
  const words = ["--pdeathsig", "KILL", "--", "prometheus", ...flags];
  children.push(spawn("setpriv", words, { stdio: "ignore" }));
}

const answerSchema = z.object({
  data: z.object({ result: z.array(z.object({ metric: z.record(z.string(), z.string()) })) }),
});

/** The labels of each series that an expression gives. Throws if Prometheus refuses it. */
async function query(expression: string): Promise<readonly Record<string, string>[]> {
  const search = new URLSearchParams({ query: expression });
  const response = await fetch(`http://${PROMETHEUS}/api/v1/query?${search}`);
  return answerSchema.parse(await response.json()).data.result.map(({ metric }) => metric);
}

function firing(alert: string): Promise<readonly Record<string, string>[]> {
  return query(`ALERTS{alertname="${alert}",alertstate="firing"}`);
}

/** Starts a command, and returns a function that gives its output so far. */
function watch(...words: readonly string[]): () => string {
  const child = spawnOrch([...words, "--watch"], hosts(), "pipe");
  children.push(child);
  let output = "";
  child.stdout?.on("data", (chunk: Buffer) => (output += chunk.toString()));
  return () => output;
}

beforeAll(async () => {
  need("prometheus", "promtool", "setpriv");
  const options = { nodes: 3, flags: [], parent: null, places: null, docker: null };
  cluster = await ProcessCluster.start(options);
  startPrometheus();
  const sleep = { command: ["sleep", "600"] };
  const gate = join(cluster.folder, "gate");
  await node(0).put("shop", {
    services: {
      web: {
        command: ["sh", "-c", `test -e ${gate} && exec sleep 600`],
        deploy: { restart_policy: { delay: "200ms" } },
      },
      db: sleep,
      old: sleep,
      setup: { command: ["true"], deploy: { mode: "replicated-job" } },
      backup: { command: ["true"], "x-orch": { schedule: "@yearly" } },
    },
  });
  const ends = await Promise.all([
    orch(["stop", "shop.old"], hosts()),
    orch(["job", "trigger", "shop.backup"], hosts()),
  ]);
  for (const { code, stderr } of ends) if (code !== 0) throw new Error(stderr);
}, 90_000);

afterAll(() => {
  for (const child of children) child.kill("SIGKILL");
  cluster?.destroy();
});

test("promtool accepts the example and passes its tests", () => {
  expect(promtool(["check", "config", join(EXAMPLE, "prometheus.yml")])).toBe("ok");
  expect(promtool(["test", "rules", join(EXAMPLE, "alerts.test.yml")])).toBe("ok");
});

test("Prometheus fires one alert for a service that is down, and clears it", async () => {
  await expect.poll(() => query("up == 1"), SOON).toHaveLength(2);
  await expect
    .poll(() => firing("OrchCritical"), SOON)
    .toMatchObject([{ kind: "service", subject: "shop.web" }]);
  writeFileSync(join(cluster.folder, "gate"), "");
  for (const metric of ["orch_service_healthy_tasks", "orch_service_restarts_total"])
    await expect.poll(() => query(`${metric}{service="web"} > 0`), SOON).toHaveLength(2);
  // A task that has kept failing must first run for 30 s.
  await expect
    .poll(() => query('ALERTS{alertname="OrchCritical"}'), { timeout: 60_000 })
    .toEqual([]);
}, 150_000);

test("the metrics follow the conventions, and have all that the example asks for", async () => {
  const { text } = await node(1).ask({ method: "GET", path: "/metrics/cluster", timeoutMs: 9_000 });
  expect(promtool(["check", "metrics"], text)).toBe("ok");
  const named = `${example("alerts.yml")}${example("dashboard.json")}`.match(/orch_\w+/g) ?? [];
  expect(named).not.toEqual([]);
  // This cluster has no problem, ingress or copies. The tests of those have their series.
  const expected = named.map((name) =>
    /^orch_(route_|certificate_|proxy_|volume_|condition)/.test(name)
      ? `\n# TYPE ${name.replace(/_bucket$/, "")} `
      : `\n${name}{`,
  );
  expect(expected.filter((start) => !text.includes(start))).toEqual([]);
  const { panels } = z
    .object({ panels: z.array(z.object({ targets: z.array(z.object({ expr: z.string() })) })) })
    .parse(JSON.parse(example("dashboard.json")));
  for (const { expr } of panels.flatMap(({ targets }) => targets))
    await query(expr.replaceAll("$job_name", ".*"));
});

test("a watch moves to another node, and nothing looks current without a manager", async () => {
  const [nodes, tasks] = [watch("node", "ls"), watch("ps", "shop.db", "--json")];
  await expect.poll(nodes, SOON).toMatch(/^n1 +ready/m);
  await expect.poll(tasks, SOON).toMatch(/^\[.*"state":"running".*\]\n$/);
  node(0).signal("SIGKILL");
  await expect.poll(nodes, SOON).toMatch(/^n1 +down/m);
  await expect.poll(() => query("orch_node_status{state='down'} == 1"), SOON).toHaveLength(2);
  const [nodesBefore, tasksBefore] = [nodes().length, tasks().length];
  node(1).signal("SIGKILL");
  await expect.poll(() => firing("OrchNoMetrics"), SOON).toHaveLength(1);
  expect(await query("orch_service_healthy_tasks")).toEqual([]);
  const headers = { "orch-timeout": "100" };
  const request = { method: "GET", path: "/metrics/cluster", headers, timeoutMs: 9_000 } as const;
  expect((await node(2).ask(request)).status).toBe(503);
  await expect.poll(() => nodes().slice(nodesBefore), SOON).toMatch(/No manager answers.*\nNAME/);
  await expect.poll(() => tasks().slice(tasksBefore), SOON).toContain('{"fault":{"code":"no-man');
  node(2).signal("SIGKILL");
  await expect.poll(() => tasks().slice(tasksBefore), SOON).toContain("No node answers");
  const lines = tasks().split("\n");
  expect(lines.filter((line, at) => line === lines[at + 1])).toEqual([]);
}, 120_000);
