import { loadavg } from "node:os";
import { parseArgs } from "node:util";
import type { JobView } from "../contract/jobs/jobs.ts";
import { server } from "../test/fixtures/machine-image.ts";
import { Machines } from "../test/fixtures/machines.ts";
import { until } from "../test/fixtures/node-process.ts";
import { bound } from "../test/fixtures/process-cluster.ts";
import { Traffic } from "../test/fixtures/traffic.ts";
import { pathOf } from "../test/needs/programs.ts";
import { SWARM_PROXY_DRAIN_MS } from "../node/core/timing.ts";
import { count, refuse } from "./arguments.ts";
import { imageAdditions, NGINX } from "./network/image.ts";
import { heading, row } from "./network/table.ts";
import { say } from "./runtime/machine.ts";

/**
 * Updates two equal services on three machines, with the default settings. One is behind Traefik's
 * Swarm provider, and the other has a published port. Both updates run at the same time, so they
 * have the same load. Fails if a request fails, or if Traefik costs more than one wait for its
 * poll. Needs root, and `traefik` in PATH.
 *
 *     npm run bench:proxy-updates -- [--replicas 10] [--healthcheck] [--orch PROGRAM]
 *
 * With a health check, the tasks pass sooner, so more old tasks wait at once.
 */
const LIMIT_MS = 1_800_000;
const PACE = { everyMs: 50, timeoutMs: 3_000 };
/** So many good answers in a row come before and after an update. */
const CALM = 40;
const PROXY_PORT = 8000;
const PLAIN_PORT = 8080;

const { values } = parseArgs({
  options: {
    replicas: { type: "string", default: "10" },
    healthcheck: { type: "boolean", default: false },
    orch: { type: "string", default: "orch" },
  },
});
const replicas = count(values.replicas, "--replicas");
if (replicas === 0) refuse("--replicas must be at least 1");
if (process.getuid?.() !== 0) refuse("This benchmark needs root, because it starts engines");
const traefik = pathOf("traefik") ?? refuse("Put `traefik` in PATH. conda-forge has it");
bound(LIMIT_MS);

const machines = new Machines(3);
const networks = { default: { name: "edge_default", external: true } };

function edgeFile(): object {
  const proxy = server(machines.at(1), {
    command: "/traefik --entrypoints.web.address=:80 --providers.swarm.exposedByDefault=false",
    volumes: [`${traefik}:/traefik:ro`],
    ports: [`${PROXY_PORT}:80`],
    "x-orch": { docker_api: "swarm" },
  });
  return { services: { proxy } };
}

function webFile(job: "plain" | "proxied", version: number): object {
  const labels = {
    "traefik.enable": "true",
    "traefik.http.routers.web.rule": "PathPrefix(`/`)",
    "traefik.http.services.web.loadbalancer.server.port": "80",
  };
  const healthcheck = { test: "wget -qO- http://127.0.0.1", interval: "2s" };
  const web = server(null, {
    command: NGINX,
    environment: { VERSION: String(version) },
    stop_signal: "SIGQUIT",
    deploy: job === "plain" ? { replicas } : { replicas, labels },
    ...(job === "plain" && { ports: [`${PLAIN_PORT}:80`] }),
    ...(values.healthcheck && { healthcheck }),
  });
  return { services: { web }, networks };
}

interface Result {
  readonly tookMs: number;
  readonly requests: number;
  readonly failed: number;
  /** The most tasks that had not ended at one time. */
  readonly mostTasks: number;
}

async function update(job: "plain" | "proxied", traffic: Traffic): Promise<Result> {
  const asked = machines.at(1);
  const startMs = Date.now();
  let mostTasks = 0;
  await asked.put(job, webFile(job, 2));
  const look = async (): Promise<string | null> => {
    const tasks = await asked.get<{ finishedAt: string | null }[]>(`/v1/tasks?job=${job}`);
    mostTasks = Math.max(mostTasks, tasks.filter(({ finishedAt }) => finishedAt === null).length);
    const rollout = (await asked.get<JobView>(`/v1/jobs/${job}`)).services[0]?.rollout;
    return rollout === undefined || rollout.state === "running" ? null : rollout.message;
  };
  const outcome = await until(() => `The update of ${job} does not end`, look, LIMIT_MS, 250);
  if (outcome !== "updated") throw new Error(`The update of ${job} has failed: ${outcome}`);
  const tookMs = Date.now() - startMs;
  await traffic.next(CALM, ({ isOk }) => isOk);
  await traffic.stop();
  const samples = traffic.samples.filter(({ atMs }) => atMs >= startMs);
  const failed = samples.filter(({ isOk }) => !isOk);
  for (const [text, alike] of Map.groupBy(failed, (each) => each.text)) {
    const seconds = new Set(alike.map(({ atMs }) => Math.floor((atMs - startMs) / 1_000)));
    say(`${job}: ${alike.length} times "${text}", in the seconds ${[...seconds].join(" ")}`);
  }
  return { tookMs, requests: samples.length, failed: failed.length, mostTasks };
}

async function serving(job: "plain" | "proxied", port: number): Promise<Traffic> {
  await machines.at(1).run(job, webFile(job, 1));
  const targets = machines.all.map(({ host }) => `http://${host}:${port}/`);
  const traffic = new Traffic(machines.client, { ...PACE, targets });
  await traffic.next(CALM, ({ isOk }) => isOk);
  return traffic;
}

async function measure(): Promise<boolean> {
  await machines.start(imageAdditions(false));
  await machines.form(3, values.orch);
  await machines.at(1).run("edge", edgeFile());
  const traffic = await Promise.all([serving("plain", PLAIN_PORT), serving("proxied", PROXY_PORT)]);
  const [plain, proxied] = await Promise.all([
    update("plain", traffic[0]),
    update("proxied", traffic[1]),
  ]);
  heading(`${replicas} replicas`, "seconds", "requests", "failed", "most tasks");
  const rows = { "without Traefik": plain, "behind Traefik": proxied };
  for (const [label, { tookMs, requests, failed, mostTasks }] of Object.entries(rows))
    row(label, (tookMs / 1_000).toFixed(1), requests, failed, mostTasks);
  const extraMs = proxied.tookMs - plain.tookMs;
  say(`Traefik adds ${(extraMs / 1_000).toFixed(1)} s; goal: ${SWARM_PROXY_DRAIN_MS / 1_000} s`);
  say(`load ${loadavg()[0]?.toFixed(1)}`);
  if (plain.failed + proxied.failed > 0) {
    const { machine, id } = await machines.container("edge.proxy");
    say(`${machines.logs()}\nTraefik:\n${await machine.sh(`docker logs --tail 20 ${id} 2>&1`)}`);
  }
  return extraMs <= SWARM_PROXY_DRAIN_MS && plain.failed + proxied.failed === 0;
}

try {
  process.exitCode = (await measure()) ? 0 : 1;
} catch (error) {
  process.stderr.write(machines.logs());
  throw error;
} finally {
  await machines.stop();
}
process.exit();
