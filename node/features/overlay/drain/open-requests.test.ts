import { expect, test } from "vitest";
import type { Connection } from "./connections.ts";
import { ARRIVAL_MS, OpenRequests, QUIET_MS, UNANSWERED_MS } from "./open-requests.ts";

type Look = Partial<Connection> | null;

const IDLE: Connection = {
  key: "a",
  client: "192.0.2.7",
  phase: "open",
  queuedBytes: 0,
  received: 1,
  sent: 1,
  receivedAgoMs: QUIET_MS,
  sentAgoMs: QUIET_MS,
};

/** The count at each look at one connection. Null means that it does not exist. */
function counts(looks: readonly Look[], everyMs = 100): readonly number[] {
  const requests = new OpenRequests();
  return looks.map((look, at) =>
    requests.count(
      look === null ? [] : [{ ...IDLE, ...look }],
      (client) => client === "ingress",
      at * everyMs,
    ),
  );
}

function asked(received: number, sent = received - 1): Look {
  return { received, sent, receivedAgoMs: 10, sentAgoMs: 20 };
}

function answered(received: number, sent = received): Look {
  return { received, sent, receivedAgoMs: 20, sentAgoMs: 10 };
}

test.for<[string, Look]>([
  ["a first request that is being computed", { sent: 0, receivedAgoMs: 9_000, sentAgoMs: 9_000 }],
  ["a later request that is being computed", { receivedAgoMs: 9_000, sentAgoMs: 9_004 }],
  ["a request whose client has closed its side", { phase: "client-closed", sent: 0 }],
  ["an answer that streams", { sentAgoMs: QUIET_MS - 1 }],
  ["an answer to a slow reader", { queuedBytes: 1 }],
  ["the rest of an answer that the task has closed", { phase: "closing", queuedBytes: 2 }],
  ["a connection that is about to ask", { received: 0, sent: 0, sentAgoMs: 5 }],
  ["a handshake", { phase: "opening" }],
  ["a silent connection of the ingress", { client: "ingress" }],
])("%s is open", ([, look]) => {
  expect(counts([look])).toEqual([1]);
});

test.for<[string, Look]>([
  ["an idle connection", {}],
  ["a connection that was never used", { received: 0, sent: 0 }],
  ["old data that needed no answer", { sent: 0, receivedAgoMs: UNANSWERED_MS }],
  ["a complete answer", { phase: "closing", queuedBytes: 1, sentAgoMs: 0 }],
  ["a connection that the ingress has closed", { client: "ingress", phase: "client-closed" }],
])("%s is not open", ([, look]) => {
  expect(counts([look])).toEqual([0]);
});

test("an upload and its streamed answer are one request", () => {
  const upload = [2, 3, 4, 5].map((received) => asked(received, 1));
  const stream = [2, 3, 4, 5].map((sent) => answered(6, sent));
  expect(counts([...upload, ...stream])).not.toContain(0);
});

test("a client that keeps its connection is waited for until its next answer", () => {
  expect(counts([answered(1), asked(2), asked(2), answered(2)])).toEqual([1, 1, 1, 0]);
});

test("a client that never stops asking is given up, unless it is the ingress", () => {
  const looks = [1, 5, 9, 13].map((received) => asked(received));
  expect(counts(looks)).toEqual([1, 1, 1, 0]);
  expect(counts(looks.map((look) => ({ ...look, client: "ingress" })))).not.toContain(0);
});

test("connections that keep arriving do not prolong the wait", () => {
  expect(counts([null, asked(1)], ARRIVAL_MS)).toEqual([0, 1]);
  expect(counts([null, asked(1)], ARRIVAL_MS + 1)).toEqual([0, 0]);
  expect(counts([{ phase: "opening" }, { phase: "opening" }], ARRIVAL_MS + 1)).toEqual([1, 0]);
});
