import { afterEach, expect, test, vi } from "vitest";
import { Tunnels } from "./tunnels.ts";
import { type ApiHandler, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { Client } from "./client.ts";
import { parseHost } from "./endpoint.ts";
import { VERSION_HEADER } from "../../contract/version.ts";

const TIMEOUT_MS = 30_000;
const ends: (() => Promise<void>)[] = [];

afterEach(async () => {
  vi.restoreAllMocks();
  await Promise.all(ends.splice(0).map((end) => end()));
});

async function clientOf(...answers: readonly ApiHandler[]): Promise<Client> {
  const apis = await Promise.all(answers.map((answer) => TestApi.start({ "*": answer })));
  const endpoints = apis.map(({ host }) => parseHost(host, null));
  const client = new Client({ endpoints, timeoutMs: TIMEOUT_MS, onConnected: () => undefined });
  ends.push(() => client.close(), ...apis.map((api) => () => api.stop()));
  return client;
}

function refusal(code: string, status: number): ApiHandler {
  return sendJson({ code, message: code, details: {}, hint: "" }, status);
}

/** Answers only when the time of the call is over. */
function late(answer: ApiHandler): ApiHandler {
  return (...request) => {
    const endMs = performance.now() + TIMEOUT_MS;
    vi.spyOn(performance, "now").mockReturnValue(endMs);
    return answer(...request);
  };
}

function inTurn(...answers: ApiHandler[]): ApiHandler {
  return (...request) => (answers.length > 1 ? answers.shift() : answers[0])?.(...request);
}

test("a node that has left does not speak for one that there was no time to ask again", async () => {
  const left = refusal("removed", 403);
  const client = await clientOf(inTurn(left, late(left)), refusal("no-manager", 503));
  await expect(client.remove("/v1/jobs/{name}", { name: "x" })).rejects.toMatchObject({
    fault: { message: "no-manager" },
  });
});

const worker: ApiHandler = (_seen, response) => {
  const details = { isWorker: true };
  response
    .writeHead(403)
    .end(JSON.stringify({ code: "forbidden", message: "worker", hint: "", details }));
};

test("a worker is passed over, and its refusal counts only if no other node answers", async () => {
  expect(await (await clientOf(worker, sendJson("second"))).get("/v1/jobs")).toBe("second");
  await expect((await clientOf(worker)).get("/v1/jobs")).rejects.toMatchObject({
    fault: { message: "worker" },
  });
});

test("if one node takes the whole time of a call, the next call begins with another", async () => {
  const client = await clientOf(late(refusal("no-manager", 503)), sendJson("second"));
  await expect(client.get("/v1/jobs")).rejects.toMatchObject({ fault: { code: "no-manager" } });
  expect(await client.get("/v1/jobs")).toBe("second");
});

test("closing ends a call that waits, so that it does not keep the process alive", async () => {
  const asked = Promise.withResolvers<void>();
  const client = await clientOf(() => asked.resolve(), sendJson("second"));
  const call = client.get("/v1/jobs").catch((error: unknown) => error);
  await asked.promise;
  await client.close();
  expect(await call).toMatchObject({ fault: { code: "unreachable" } });
});

test.for(["write", "end"] as const)(
  "an unread stream is aborted quietly after %s",
  async (verb) => {
    const client = await clientOf(
      inTurn((_seen, response) => void response.writeHead(200)[verb]("first\n"), sendJson("next")),
    );
    const abort = new AbortController();
    const lines = await client.lines("/v1/events", {}, abort.signal);
    abort.abort();
    expect(await Array.fromAsync(lines)).toEqual([]);
    // An uncaught error would fail the run meanwhile.
    expect(await client.get("/v1/jobs")).toBe("next");
  },
);

const broken: ApiHandler = (_seen, response) => {
  response.writeHead(200).write("{", () => response.socket?.end());
};

test.each([
  ["all its answers break", broken],
  ["the node has left after a broken answer", inTurn(broken, refusal("removed", 403))],
])("a write does not count as undone if %s", async (_, answer) => {
  const client = await clientOf(answer);
  await expect(client.remove("/v1/jobs/{name}", { name: "x" })).rejects.toMatchObject({
    fault: { code: "unknown" },
  });
});

test("dead machines that take longer than a short call do not hide a node without a manager", async () => {
  let lostMs = 0;
  const now = performance.now.bind(performance);
  vi.spyOn(performance, "now").mockImplementation(() => now() + lostMs);
  vi.spyOn(Tunnels.prototype, "threw").mockReturnValue(true);
  vi.spyOn(Tunnels.prototype, "dial").mockImplementation(() => {
    lostMs += 4_000;
    return Promise.reject(new Error("timed out"));
  });
  const api = await TestApi.start({
    "GET /debug/raft": sendJson("own"),
    "*": refusal("no-manager", 503),
  });
  const endpoints = ["ssh://one.test", "ssh://two.test", api.host].map((host) =>
    parseHost(host, null),
  );
  const client = new Client({ endpoints, timeoutMs: TIMEOUT_MS, onConnected: () => undefined });
  ends.push(
    () => client.close(),
    () => api.stop(),
  );
  for (let round = 0; round < 3; round++) {
    await expect(client.get("/v1/jobs", {}, 3_000)).rejects.toMatchObject({
      fault: { code: "no-manager" },
    });
    const before = lostMs;
    expect([await client.get("/debug/raft", {}, 3_000), lostMs]).toEqual(["own", before]);
  }
});

/** A node before 0.5.0, which gives `answer` to all other requests. */
function released(
  version: string,
  featureLevel: number,
  answer: ApiHandler,
  ready = true,
): ApiHandler {
  const local = { name: "n1", version, role: "follower", ready, log: { featureLevel } };
  return (seen, response, request) => {
    response.removeHeader(VERSION_HEADER);
    return (seen.url === "/debug/raft" ? sendJson(local) : answer)(seen, response, request);
  };
}

test.each([
  ["0.2.0+7ce84b8", 3, sendJson([])],
  ["0.1.0", 1, refusal("not-found", 404)],
  ["0.4.0+7169a39", 3, refusal("too-old", 409)],
])("a node of %s at level %i is refused with the way out", async (version, level, answer) => {
  const client = await clientOf(released(version, level, answer));
  await expect(client.find("/v1/jobs/{name}", { name: "x" })).rejects.toMatchObject({
    fault: {
      code: "too-old",
      message: `Node n1 runs orch ${version} at feature level ${level}, which is too old for this command`,
      hint: expect.stringContaining("`orch cluster upgrade`"),
    },
  });
});

test("an old node's accepted write is not hidden, and the steps of an upgrade work", async () => {
  const client = await clientOf(released("0.2.0", 3, sendJson([])));
  await expect(client.remove("/v1/jobs/{name}", { name: "x" })).rejects.toThrow("has accepted");
  client.acceptsAnyRelease = true;
  expect(await client.get("/v1/nodes")).toEqual([]);
});

test.each([
  ["this build", sendJson([]), 2],
  ["0.4.0", released("0.4.0", 4, sendJson([])), 3],
  ["0.4.0 that has not replayed its log", released("0.4.0", 3, sendJson([]), false), 3],
])("a node of %s serves two calls", async (_, answer, requests) => {
  let count = 0;
  const client = await clientOf((...request) => {
    count++;
    return answer(...request);
  });
  expect([await client.get("/v1/jobs"), await client.get("/v1/jobs")]).toEqual([[], []]);
  expect(count).toBe(requests);
});
