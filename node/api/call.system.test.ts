import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { ApiServer } from "../../test/fixtures/api-server.ts";

/* A node without the log guesses the feature level until a manager has told it. */

const JOB = JSON.stringify({ compose: "services: {web: {image: a}}" });
let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start();
});

afterEach(() => server.stop());

async function send(method: string, path: string, body: string, timeoutMs = 20_000) {
  const headers = { "content-type": "application/json", "orch-timeout": String(timeoutMs) };
  const response = await server.pool.request({ method, path, headers, body });
  return { status: response.statusCode, text: await response.body.text() };
}

function lastCommand() {
  return server.backend.asked.findLast((request) => request.kind === "write")?.command;
}

test.for([
  ["PUT", "/v1/jobs/shop", JOB],
  ["POST", "/v1/jobs/shop/stop", "{}"],
  ["POST", "/v1/jobs/shop/restart", "{}"],
] as const)(
  "%s %s means the same on a node that has just started",
  async ([method, path, body]) => {
    await send("PUT", "/v1/jobs/shop", JOB);
    await send(method, path, body);
    const usual = lastCommand();
    const { backend } = server;
    const [level, count] = [backend.featureLevel, backend.asked.length];
    const knows = vi.fn<() => boolean>(() => backend.featureLevel === level);
    backend.featureLevel = 4;
    Object.defineProperty(backend, "knowsFeatureLevel", { get: knows });
    const answer = send(method, path, body);
    await vi.waitUntil(() => knows.mock.calls.length > 0 || backend.asked.length > count);
    backend.featureLevel = level;
    await answer;
    expect(backend.asked.length).toBeGreaterThan(count);
    expect(lastCommand()).toEqual(usual);
  },
);

test.for([
  ["PUT", "/v1/jobs/shop"],
  ["POST", "/v1/jobs/shop/plan"],
] as const)("a node that never learns the level refuses %s %s", async ([method, path]) => {
  server.backend.knowsFeatureLevel = false;
  expect(await send(method, path, JOB, 100)).toEqual({
    status: 503,
    text: expect.stringContaining("nothing was changed"),
  });
  expect(server.backend.asked).toEqual([]);
});
