import { expect, onTestFinished, test } from "vitest";
import type { LogBatch } from "../../contract/page.ts";
import { sendEvents, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { jobView, taskView } from "../../test/fixtures/views.ts";
import { Client } from "../client/client.ts";
import { parseHost } from "../client/endpoint.ts";
import { LogFeed } from "./log-feed.ts";
import { EMPTY } from "./snapshot.ts";

test("the note about missing output goes when the output is back", async () => {
  let answer = sendJson({ code: "conflict", message: "away", details: {}, hint: "" }, 409);
  const api = await TestApi.start({
    "GET /v1/jobs/hello": sendJson(jobView()),
    "GET /v1/tasks": sendJson([taskView()]),
    "GET /v1/output": sendJson([]),
    "GET /v1/events": sendEvents("hello"),
    "GET /v1/tasks/c-1/logs": (...request) => answer(...request),
  });
  const endpoints = [parseHost(api.host, null)];
  const client = new Client({ endpoints, timeoutMs: 30_000, onConnected: () => undefined });
  const ended = new AbortController();
  onTestFinished(async () => {
    ended.abort();
    await Promise.all([client.close(), api.stop()]);
  });
  const batches: LogBatch[] = [];
  const { signal } = ended;
  void new LogFeed(client, "hello").run(
    { connection: signal, snapshot: EMPTY, link: { kind: "live" } },
    (batch) => batches.push(batch) > 0,
    signal,
  );
  await expect.poll(() => batches.at(-1)?.notes).toEqual([expect.stringContaining("away")]);
  const line = { stream: "stdout", time: "2026-01-31T12:00:00.000Z", text: "back" };
  answer = (_seen, response) => void response.write(`${JSON.stringify(line)}\n`);
  await expect.poll(() => batches.at(-1)).toMatchObject({ lines: [line], notes: [] });
});
