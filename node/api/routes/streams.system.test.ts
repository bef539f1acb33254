import { connect } from "node:net";
import type { Dispatcher } from "undici";
import { afterEach, beforeEach, expect, test } from "vitest";
import { ApiServer } from "../../../test/fixtures/api-server.ts";
import { eventView } from "../../core/views/cluster.ts";
import { eventSchema } from "../../../contract/cluster.ts";
import { faultSchema } from "../../../contract/common.ts";
import { logLineSchema, taskSchema } from "../../../contract/tasks.ts";

let server: ApiServer;

beforeEach(async () => {
  server = await ApiServer.start();
});

afterEach(() => server.stop());

/** Sends a GET and collects the body while it arrives. */
class Reading {
  text = "";
  ended = false;
  readonly response: Dispatcher.ResponseData;

  constructor(response: Dispatcher.ResponseData) {
    this.response = response;
    response.body.setEncoding("utf8");
    response.body.on("data", (part: string) => {
      this.text += part;
    });
    response.body.on("end", () => {
      this.ended = true;
    });
    // The body emits an error when it is destroyed, which is expected here.
    response.body.on("error", () => undefined);
  }

  leave(): void {
    this.response.body.destroy();
  }

  ids(): string[] {
    return [...this.text.matchAll(/^id: (.*)$/gm)].map(([, id = ""]) => id);
  }
}

async function get(path: string, headers: Readonly<Record<string, string>> = {}): Promise<Reading> {
  return new Reading(await server.pool.request({ method: "GET", path, headers }));
}

/** Submits a job and returns the id of its first task, whose output is empty. */
async function newTask(replicas = 1): Promise<string> {
  const compose = `services: { web: { image: a, deploy: { replicas: ${replicas} } } }`;
  await server.pool.request({
    method: "PUT",
    path: "/v1/jobs/shop",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ compose }),
  });
  const { body } = await server.pool.request({ method: "GET", path: "/v1/tasks/shop.web.1" });
  const { id } = taskSchema.parse(await body.json());
  server.outputOf(id).length = 0;
  return id;
}

function print(task: string, text: string, timeMs: number): void {
  server.outputOf(task).push({ timeMs, text });
}

/** Returns the ids of all events that the node has applied so far. */
function appliedIds(): string[] {
  return server.machine.events.map(({ index, nth }) =>
    nth === 1 ? String(index) : `${index}.${nth}`,
  );
}

test("past events come first, then new ones, each in its shape", async () => {
  const events = await get("/v1/events");
  expect(events.response.headers["content-type"]).toBe("text/event-stream; charset=utf-8");
  const { appliedIndex } = server.backend.local();
  expect(events.response.headers["orch-index"]).toBe(String(appliedIndex));
  expect(events.response.headers["cache-control"]).toBe("no-store");
  const past = appliedIds();
  expect(past).not.toEqual([]);
  await expect.poll(() => events.ids()).toEqual(past);
  await newTask();
  expect(appliedIds().length).toBeGreaterThan(past.length);
  await expect.poll(() => events.ids()).toEqual(appliedIds());
  const sent = [...events.text.matchAll(/^data: (.*)$/gm)].map(
    ([, json = ""]) => JSON.parse(json) as unknown,
  );
  expect(sent.map((event) => eventSchema.parse(event))).toEqual(
    server.machine.events.map((event) => eventView(event, { dateOffsetMs: 0 })),
  );
});

test("since can be a log index or a time", async () => {
  await newTask();
  const before = appliedIds();
  const { appliedIndex } = server.backend.local();
  server.pass(60_000);
  const time = new Date(server.world.now).toISOString();
  await server.pool.request({ method: "POST", path: "/v1/jobs/shop/stop" });
  const later = appliedIds().slice(before.length);
  expect(later).not.toEqual([]);
  const byIndex = await get(`/v1/events?since=${appliedIndex}`);
  await expect.poll(() => byIndex.ids()).toEqual(later);
  const byTime = await get(`/v1/events?since=${time}`);
  await expect.poll(() => byTime.ids()).toEqual(later);
});

test("a reconnect with Last-Event-ID misses and repeats no event, even within one entry", async () => {
  await newTask(3);
  const ids = appliedIds();
  expect(ids.filter((id) => id.includes(".")).length).toBeGreaterThan(1);
  for (const [at, id] of ids.entries()) {
    const again = await get("/v1/events", { "last-event-id": id });
    await expect.poll(() => again.ids()).toEqual(ids.slice(at + 1));
    again.leave();
  }
  const malformed = await get("/v1/events", { "last-event-id": "x" });
  expect(malformed.response.statusCode).toBe(400);
});

test("the stream in the backend ends when the client disconnects", async () => {
  const events = await get("/v1/events");
  await expect.poll(() => server.backend.openStreams).toBe(1);
  events.leave();
  await expect.poll(() => server.backend.openStreams).toBe(0);
});

test("close ends streams", async () => {
  const events = await get("/v1/events");
  await expect.poll(() => server.backend.openStreams).toBe(1);
  await server.api.close();
  await expect.poll(() => events.ended).toBe(true);
  expect(server.backend.openStreams).toBe(0);
});

test("the number of streams is limited, and a new one can open after another has ended", async () => {
  const streams: Reading[] = [];
  for (let nth = 0; nth < 128; nth++) streams.push(await get("/v1/events"));
  const refused = await get("/v1/events");
  expect(refused.response.statusCode).toBe(429);
  expect(refused.response.headers["retry-after"]).toBe("1");
  streams[0]?.leave();
  await expect
    .poll(async () => {
      const next = await get("/v1/events");
      next.leave();
      return next.response.statusCode;
    })
    .toBe(200);
});

function textsIn(text: string): string[] {
  const lines = text.split("\n").filter((line) => line !== "");
  return lines.map((line) => logLineSchema.parse(JSON.parse(line)).text);
}

async function printed(path: string): Promise<string[]> {
  const reading = await get(path);
  expect(reading.response.headers["content-type"]).toBe("application/x-ndjson; charset=utf-8");
  await expect.poll(() => reading.ended).toBe(true);
  return textsIn(reading.text);
}

test("output can be read by task or slot, in full, from a time on, or only its last lines", async () => {
  const id = await newTask();
  const hourAgoMs = Date.now() - 3_600_000;
  for (let minute = 0; minute < 60; minute++) print(id, `m${minute}`, hourAgoMs + minute * 60_000);
  expect(await printed(`/v1/tasks/${id}/logs`)).toHaveLength(60);
  expect(await printed(`/v1/tasks/${id}/logs?tail=2`)).toEqual(["m58", "m59"]);
  expect(await printed(`/v1/tasks/${id}/logs?tail=0`)).toEqual([]);
  expect(await printed(`/v1/tasks/shop.web.1/logs?since=150s`)).toEqual(["m58", "m59"]);
  expect(await printed(`/v1/tasks/${id}/logs?since=${hourAgoMs + 59 * 60_000}`)).toEqual(["m59"]);
  const time = encodeURIComponent(new Date(hourAgoMs + 58 * 60_000).toISOString());
  expect(await printed(`/v1/tasks/${id}/logs?since=${time}`)).toEqual(["m58", "m59"]);
});

test("followed output continues until the client disconnects", async () => {
  const id = await newTask();
  print(id, "a", 1);
  const reading = await get(`/v1/tasks/${id}/logs?follow=true`);
  await expect.poll(() => textsIn(reading.text)).toEqual(["a"]);
  print(id, "b", 2);
  await expect.poll(() => textsIn(reading.text)).toEqual(["a", "b"]);
  reading.leave();
  await expect.poll(() => server.backend.openStreams).toBe(0);
});

test("following a silent task answers at once, and sends later lines", async () => {
  const id = await newTask();
  const reading = await get(`/v1/tasks/${id}/logs?follow=1`);
  expect(reading.response.statusCode).toBe(200);
  print(id, "late", 1);
  await expect.poll(() => textsIn(reading.text)).toEqual(["late"]);
});

test("output of an unknown or unreachable task is refused with the right status", async () => {
  const id = await newTask();
  const missing = await get("/v1/tasks/1-99/logs");
  await expect.poll(() => missing.ended).toBe(true);
  expect(faultSchema.parse(JSON.parse(missing.text)).code).toBe("not-found");
  expect(missing.response.statusCode).toBe(404);
  server.backend.isOutputLost = true;
  const cut = await get(`/v1/tasks/${id}/logs`);
  expect(cut.response.statusCode).toBe(503);
});

test("if the client stops reading, the node stops reading the output too", async () => {
  const id = await newTask();
  const line = "x".repeat(10_000);
  for (let nth = 0; nth < 5_000; nth++) print(id, line, nth);
  const socket = connect(server.api.addresses.socketPath);
  socket.pause();
  socket.write(`GET /v1/tasks/${id}/logs?follow=1 HTTP/1.1\r\nHost: a\r\n\r\n`);
  await expect.poll(() => server.backend.openStreams).toBe(1);
  const before = await settled(() => server.backend.itemsTaken);
  // The node has read only a small part of the 50 MB of output: as much as fits into the buffers of
  // the kernel and the response.
  expect(before).toBeGreaterThan(0);
  expect(before).toBeLessThan(1_000);
  socket.resume();
  await expect.poll(() => server.backend.itemsTaken, { timeout: 20_000 }).toBe(5_000);
  socket.destroy();
  await expect.poll(() => server.backend.openStreams).toBe(0);
});

/** Waits until the value stays the same for 200 turns of the event loop, and returns it. */
async function settled(figure: () => number): Promise<number> {
  let last = -1;
  for (let same = 0; same < 200;) {
    await new Promise((resolve) => setImmediate(resolve));
    same = figure() === last && last > 0 ? same + 1 : 0;
    last = figure();
  }
  return last;
}
