import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import type { TaskView } from "../../contract/tasks.ts";
import { present } from "../../lib/assert.ts";
import type { NodeProcess, ProcessRequest } from "../../test/fixtures/node-process.ts";

const CLIENTS = 48;
const CONFIGS = 1_000;
const ROUND_MS = 10_000;
const READER_MS = 3_000;

/** Writes configs of 256 bytes through all nodes, as fast as they answer, and removes them. */
export async function burst(nodes: readonly NodeProcess[], writes: number): Promise<void> {
  const headers = { "content-type": "application/octet-stream" };
  const send = async (total: number, request: Omit<Call, "path">): Promise<void> => {
    let next = 0;
    const client = async (node: NodeProcess): Promise<void> => {
      while (next < total)
        await call(node, { ...request, path: `/v1/configs/c${next++ % CONFIGS}` });
    };
    await Promise.all(Array.from({ length: CLIENTS }, (_, at) => client(inTurn(nodes, at))));
  };
  await send(writes, { method: "PUT", headers, body: "x".repeat(256) });
  await send(Math.min(writes, CONFIGS), { method: "DELETE" });
}

/**
 * A busy day in a cluster: a deploy every ten seconds, three tasks that crash, a run every minute,
 * and readers of logs and events that come and go. Removes its jobs at the end.
 */
export async function churn(nodes: readonly NodeProcess[], durationMs: number): Promise<void> {
  const crash = { command: "sh -c 'echo oops; sleep 2; exit 1'", deploy: { replicas: 3 } };
  const cron = { command: "echo done", "x-orch": { schedule: "* * * * *" } };
  await inTurn(nodes, 0).put("chores", { services: { crash, cron } });
  const endMs = performance.now() + durationMs;
  for (let round = 0; performance.now() < endMs; round++) {
    const node = inTurn(nodes, round);
    const web = {
      command: "sh -c 'while seq 100; do sleep 1; done'",
      environment: { ROUND: String(round) },
      deploy: { replicas: 3, update_config: { parallelism: 3, monitor: "1s" } },
    };
    await node.put("shop", { services: { web } });
    const tasks = await node.get<readonly TaskView[]>("/v1/tasks");
    const streams = ["/v1/events", ...tasks.map(({ id }) => `/v1/tasks/${id}/logs?follow=true`)];
    await Promise.all([sleep(ROUND_MS), ...streams.map((path) => follow(node, path))]);
  }
  for (const job of ["shop", "chores"])
    await call(inTurn(nodes, 0), { method: "DELETE", path: `/v1/jobs/${job}?force=true` });
}

/** Reads a stream, and leaves in the middle of it. A task may be gone, or not have started. */
async function follow(node: NodeProcess, path: string): Promise<void> {
  const answer = await node.ask({ method: "GET", path, timeoutMs: READER_MS }).catch(() => null);
  if (answer?.status === 400) throw new Error(`GET ${path}: ${answer.text}`);
}

type Call = Omit<ProcessRequest, "timeoutMs">;

async function call(node: NodeProcess, request: Call): Promise<void> {
  const headers = { ...request.headers, "idempotency-key": randomUUID() };
  const { status, text } = await node.ask({ ...request, headers, timeoutMs: 30_000 });
  if (status !== 200) throw new Error(`${request.method} ${request.path}: ${status} ${text}`);
}

function inTurn(nodes: readonly NodeProcess[], turn: number): NodeProcess {
  return present(nodes[turn % nodes.length], "a cluster has nodes");
}
