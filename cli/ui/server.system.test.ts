import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { WebSocket } from "ws";
import type { PageMessage, Status, Subject, View } from "../../contract/page.ts";
import { type ApiHandler, sendEvents, sendJson, TestApi } from "../../test/fixtures/api.ts";
import { clusterView, jobView } from "../../test/fixtures/views.ts";
import { parseAnswer } from "../boundary.ts";
import { Client } from "../client/client.ts";
import { parseHost } from "../client/endpoint.ts";
import { servePage } from "./server.ts";

interface Tab {
  readonly statuses: readonly Status[];
  readonly views: readonly View[];
  readonly show: (subject: Subject) => void;
}

/** Serves the page of an empty cluster. Returns a function that opens a tab. */
async function serve(
  volumes: ApiHandler,
  routes: Record<string, ApiHandler> = {},
): Promise<() => Promise<Tab>> {
  const api = await TestApi.start({
    "GET /v1/cluster": sendJson(clusterView()),
    "GET /v1/events": sendEvents("none"),
    "GET /v1/volume-data": volumes,
    "GET /v1/ingress": sendJson({ settings: null, proxies: [] }),
    ...routes,
    "*": sendJson([]),
  });
  const endpoints = [parseHost(api.host, null)];
  const client = new Client({ endpoints, timeoutMs: 30_000, onConnected: () => undefined });
  const page = await servePage(client, { port: 0, isReadOnly: true, command: ["orch"] });
  onTestFinished(async () => {
    page.close();
    await client.close();
    await api.stop();
  });
  return async () => {
    const socket = new WebSocket(`${page.url}live`);
    const statuses: Status[] = [];
    const views: View[] = [];
    socket.on("message", (data: Buffer) => {
      const message = parseAnswer<PageMessage>(data.toString());
      if (message.kind === "status") statuses.push(message.status);
      if (message.kind === "view") views.push(message.view);
    });
    await once(socket, "open");
    return {
      statuses,
      views,
      show: (subject) => socket.send(JSON.stringify({ kind: "show", id: 1, subject })),
    };
  };
}

test("a tab that connects again is not live before its view has arrived", async () => {
  const open = await serve(sendJson([]));
  const first = await open();
  first.show({ kind: "jobs" });
  await expect.poll(() => first.statuses.at(-1)?.link.kind).toBe("live");
  const second = await open();
  await expect.poll(() => second.statuses[0]).toMatchObject({ link: { kind: "connecting" } });
});

test("a view grows old while a read for it hangs, although the manager answers", async () => {
  const answers = [sendJson({ volumes: [], kept: [] })];
  const tab = await (await serve((...request) => answers.pop()?.(...request)))();
  tab.show({ kind: "storage" });
  await expect.poll(() => tab.statuses.at(-1)?.ageMs).toBeGreaterThan(3_000);
});

test("the page hides the values that a node of the previous release sends", async () => {
  const keys = [{ key: "environment.SALT", from: null, to: "canary" }];
  const open = await serve(sendJson([]), {
    "GET /v1/jobs": sendJson([jobView({ name: "shop" })]),
    "GET /v1/jobs/shop/diff": sendJson({ services: [{ name: "web", keys }] }),
  });
  const tab = await open();
  tab.show({ kind: "history", name: "shop", version: null, reveals: false });
  await expect
    .poll(() => tab.views.at(-1))
    .toMatchObject({ diff: { services: [{ keys: [{ ...keys[0], to: "(hidden)" }] }] } });
});
