import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, vi } from "vitest";
import { present } from "../../lib/assert.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { RealCluster } from "../fixtures/real-cluster.ts";

export const IMAGE = "orch-test/stack:1";
export const slowly = { timeout: 90_000, interval: 500 } as const;

const FILE = `name: shop
services:
  db:
    image: ${IMAGE}
    command: [sh, -c, "busybox rm -f /tmp/ill; cat /run/secrets/word >/data/index.html; echo db is up; exec httpd -f -h /data"]
    secrets: [word]
    volumes: ["data:/data"]
    healthcheck:
      test: [CMD, sh, -c, "ls /data/index.html && ! ls /tmp/ill"]
      interval: 1s
      retries: 1
      start_period: 30s
    networks: {back: {aliases: [store]}}
    restart: always
    stop_grace_period: 1s
  web:
    image: ${IMAGE}
    command: [sh, -c, "busybox wget -O /tmp/index.html http://store && exec httpd -f -h /tmp"]
    depends_on: {db: {condition: service_healthy}}
    networks: [default, back]
    ports: ["80"]
    restart: always
    stop_grace_period: 1s
networks: {back: {}}
volumes: {data: {}}
secrets: {word: {file: word.txt}}
`;

/** Starts a cluster of one node on the engine at `host`, which is written as in DOCKER_HOST. */
export function startNode(host: string, minFreeDisk: string = "0"): Promise<RealCluster> {
  const flags = ["--driver", "docker", "--min-free-disk", minFreeDisk];
  return RealCluster.start({ nodes: 1, flags, environment: { DOCKER_HOST: host } });
}

/** Runs an `orch` command that must succeed, and returns its output. */
export async function succeeds(cluster: RealCluster, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await cluster.node(1).orch(...words);
  if (code !== 0) throw new Error(`orch ${words.join(" ")} ended with ${code}: ${stdout}${stderr}`);
  return stdout;
}

/** Runs a stack in which `web` fetches a secret from `db` by name, and publishes it. */
export async function runStack(cluster: RealCluster, secret: string): Promise<void> {
  const path = join(cluster.folder, "compose.yaml");
  writeFileSync(path, FILE);
  writeFileSync(join(cluster.folder, "word.txt"), secret);
  await succeeds(cluster, "run", path, "--timeout", "50s");
}

/** Waits until `db` is healthy and `web` answers with `secret`. Returns their tasks. */
export function served(cluster: RealCluster, secret: string): Promise<readonly TaskView[]> {
  return vi.waitFor(async () => {
    const tasks = await cluster.node(1).get<TaskView[]>("/v1/tasks?job=shop");
    expect(tasks).toMatchObject([{ state: "running", healthy: true }, { state: "running" }]);
    const { address, host } = present(tasks[1]?.ports[0], "web has a port");
    const answer = await fetch(`http://${address}:${host}`, { signal: AbortSignal.timeout(2_000) });
    expect(await answer.text()).toBe(secret);
    return tasks;
  }, slowly);
}
