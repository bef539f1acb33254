import { expect, test } from "vitest";
import { Directory } from "../../../../state/overlay/directory.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import { allRows, service, task } from "../../../../test/fixtures/named-rows.ts";
import { peerAt } from "../../../../test/fixtures/peer-rows.ts";
import type { Connection } from "./connections.ts";
import { awaitRequests } from "./drain.ts";

const REQUEST: Connection = {
  key: "a",
  client: "192.0.2.7",
  phase: "open",
  queuedBytes: 0,
  received: 1,
  sent: 0,
  receivedAgoMs: 5_000,
  sentAgoMs: 5_000,
};
const CUT =
  "shop.web.1 is stopped with 1 open request after a wait of 0 s. To wait longer, raise its stop_grace_period";

/** The log of a wait that ends at its first look. The task's own state comes first. */
async function logOf(
  states: readonly EndpointRow["state"][],
  connections = (): Promise<readonly Connection[]> => Promise.resolve([REQUEST]),
  web = service("shop.web", "10.192.0.1"),
): Promise<readonly string[]> {
  const directory = new Directory();
  const rows = states.map((state, at) => task("shop.web", `10.193.0.${3 + at}`, { state }));
  const peers = { upsert: [peerAt(1, { subnet: "10.193.2.0/23" })], remove: [] };
  directory.apply({ ...allRows([web, ...rows]), peers }, true);
  const own = task("shop.web", "10.193.0.3").task;
  const lines: string[] = [];
  await awaitRequests(
    { task: own, slot: "shop.web.1", limitMs: 0, mayWait: () => true },
    { directory, connections, log: (line) => lines.push(line) },
  );
  return lines;
}

test("the log says when the limit cuts a request off", async () => {
  expect(await logOf(["draining", "serving"])).toEqual([CUT]);
  expect(await logOf(["draining", "serving"], () => Promise.resolve([]))).toEqual([]);
});

test("a task does not wait if no other one takes the connections", async () => {
  expect(await logOf(["draining"])).toEqual([]);
  expect(await logOf(["draining", "draining", "waiting"])).toEqual([]);
});

test("a task waits if the rows are older than its stop", async () => {
  expect(await logOf(["serving"])).toEqual([CUT]);
  expect(await logOf([])).toEqual([CUT]);
});

test("the stop goes on if the connections cannot be read", async () => {
  expect(await logOf(["draining", "serving"], () => Promise.reject(new Error("no ss")))).toEqual([
    "shop.web.1 is stopped without a wait for its open requests: no ss",
  ]);
});

test("a silent connection is open only if it comes from a node and the service has routes", async () => {
  const plain = service("shop.web", "10.192.0.1");
  const routed = { ...plain, routes: [{ domain: "shop.example.com", path: "/", port: 80 }] };
  const silent = (client: string, web = plain): Promise<readonly string[]> =>
    logOf(["draining", "serving"], () => Promise.resolve([{ ...REQUEST, sent: 1, client }]), web);
  expect(await silent("10.193.2.1", routed)).toEqual([CUT]);
  expect(await silent("10.193.2.2", routed)).toEqual([CUT]);
  expect(await silent("10.193.2.3", routed)).toEqual([]);
  expect(await silent("10.193.2.2")).toEqual([]);
});
