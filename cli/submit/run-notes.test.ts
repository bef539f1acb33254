import { expect, test } from "vitest";
import { nodeView, taskView } from "../../test/fixtures/views.ts";
import type { Client } from "../client/client.ts";
import { reachableUrls, versionNotes } from "./run-notes.ts";

function answering(body: unknown): Pick<Client, "get"> {
  return { get: () => Promise.resolve(JSON.parse(JSON.stringify(body))) };
}

const WRITTEN = { name: "shop", version: 11, changed: true, index: 1, warnings: [] };

test("a new job says why its version is not 1", async () => {
  expect(await versionNotes(answering({ from: null }), WRITTEN)).toEqual([
    expect.stringContaining("is new. It begins at version 11"),
  ]);
  expect(await versionNotes(answering({ from: null }), { ...WRITTEN, version: 1 })).toEqual([]);
});

test("a run names the numbers of replicas that it replaces", async () => {
  const key = "deploy.replicas";
  const services = [
    { service: "web", keys: [{ key, from: "4", to: "1" }] },
    { service: "added", keys: [{ key, from: null, to: "1" }] },
    { service: "db", keys: [{ key: "image", from: "a", to: "b" }] },
  ];
  expect(await versionNotes(answering({ from: 10, services }), WRITTEN)).toEqual([
    expect.stringContaining("shop.web from 4 to 1"),
  ]);
});

test.each([
  ["203.0.113.5", "0.0.0.0", "10.0.0.1", ["10.0.0.1", "203.0.113.5"]],
  ["192.168.0.1", "0.0.0.0", "10.0.0.1", ["10.0.0.1"]],
  ["203.0.113.5", "10.0.0.1", "10.0.0.1", ["10.0.0.1"]],
  ["203.0.113.5", "0.0.0.0", "10.9.9.9", ["10.9.9.9"]],
])(
  "a node that also has %s and publishes on %s shows a port of %s at %j",
  async (other, publishAddress, address, hosts) => {
    const addresses = ["10.0.0.1", other].map((host) => `/ip4/${host}/tcp/7400`);
    const node = nodeView({ addresses, publishAddress });
    const port = { host: 81, container: 80, protocol: "tcp", address, mode: "ingress" } as const;
    const lines = await reachableUrls(answering([node]), [
      taskView({ node: node.id, ports: [port] }),
    ]);
    expect(lines.map((line) => line.split(" ")[0])).toEqual(
      hosts.map((host) => `http://${host}:81/`),
    );
  },
);

test("the port of a service on a worker is shown at a full member that is up", async () => {
  const overlay = { status: "on", subnet: "", port: 7400, unreachable: [] } as const;
  const nodes = [{ worker: "confined" } as const, { status: "down" } as const, {}].map(
    (more, at) => {
      const addresses = [`/ip4/203.0.113.${at}/tcp/7400`];
      return nodeView({ id: `n${at}`, addresses, publishAddress: "0.0.0.0", overlay, ...more });
    },
  );
  const port = { host: 81, container: 80, protocol: "tcp", address: "203.0.113.0" } as const;
  const ports = [
    { ...port, mode: "ingress" },
    { ...port, host: 90, mode: "host" },
  ] as const;
  const task = taskView({ node: "n0", nodeName: "edge", ports });
  expect(await reachableUrls(answering(nodes), [task])).toEqual([
    "http://203.0.113.2:81/  hello.web on every full member",
    "http://203.0.113.0:90/  hello.web.1 on edge",
  ]);
});

test("a read that fails does not fail the command", async () => {
  const client = { get: () => Promise.reject(new Error("no manager")) };
  expect(await versionNotes(client, WRITTEN)).toEqual([]);
});
