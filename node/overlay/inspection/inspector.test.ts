import { expect, test } from "vitest";
import { MemoryNode } from "../../../test/fixtures/api-server.ts";
import { idOf, jobSpec, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { overlayShop, tcpPort } from "../../../test/fixtures/overlay-shop.ts";
import { taskView } from "../../../test/fixtures/views.ts";
import type { PortSpec } from "../../../state/spec.ts";
import { newPorts } from "../../core/views/overlay.ts";
import { NodeInspector } from "./inspector.ts";
import { parseListeners } from "./listeners.ts";

const SOCKETS = `udp UNCONN 0 0 127.0.0.53%lo:53 0.0.0.0:* users:(("systemd-resolve",pid=7,fd=13))
udp UNCONN 0 0 0.0.0.0:7400 0.0.0.0:*
tcp LISTEN 0 128 [::]:22 [::]:* users:(("sshd",pid=9,fd=4))
tcp LISTEN 0 511 10.0.0.1:8080 *:* users:(("node",pid=11,fd=4))
`;

test("a listener counts if it covers the address of the published ports", () => {
  expect(parseListeners(SOCKETS, null)).toHaveLength(4);
  expect(parseListeners(SOCKETS, "10.0.0.1").map(({ port }) => port)).toEqual([
    "7400/udp",
    "22/tcp",
    "8080/tcp",
  ]);
});

/** Node a never answers, and node b has the sockets above. */
function submit(port: PortSpec): Promise<readonly string[]> {
  const spec = jobSpec("shop", serviceSpec("proxy", { ports: [port] }));
  const body = newPorts(overlayShop().state, spec);
  const { world, a } = NodeWorld.founded();
  const { overlay } = new MemoryNode(world, a);
  return new NodeInspector({
    self: idOf("c"),
    local: { overlay, request: async () => ({ kind: "ok", index: 1, manager: null, body }) },
    paths: {
      async *read(node, _what, open) {
        yield* open(node, null);
      },
    },
    job: async () => undefined,
    async *send(peer, _onward, question) {
      if (peer === idOf("a")) await new Promise(() => {});
      yield parseListeners(SOCKETS, null).filter(
        (each) => question.kind === "listeners" && question.ports.includes(each.port),
      );
    },
  }).requireFreePorts(spec, () => true, 40);
}

test("a conflict names the port, the program and the node", async () => {
  await expect(submit(tcpPort(22))).rejects.toThrow(
    "shop.proxy cannot publish port 22/tcp, because sshd (pid 9) listens on it on node b",
  );
});

test("a silent node does not stop a job, and is named", async () => {
  expect(await submit(tcpPort(53))).toEqual(["a"]);
});

test("nobody is asked about a port that is published already, or only on one node", async () => {
  expect(await submit(tcpPort(8080))).toEqual([]);
  expect(await submit({ ...tcpPort(22), mode: "host" })).toEqual([]);
});

test.each([
  [0, "orch itself"],
  [1, "a Node.js program"],
])("the process %i after this one is called %s", (offset, name) => {
  const line = `tcp LISTEN 0 511 *:7400 *:* users:(("MainThread",pid=${process.pid + offset},fd=4))`;
  expect(parseListeners(line, null)[0]?.program).toContain(name);
});

test("each task's ports come from its own node, and a silent node gives null", async () => {
  const { world, a } = NodeWorld.founded();
  const inspector = new NodeInspector({
    self: idOf("c"),
    local: new MemoryNode(world, a),
    engines: { perform: (_step, done) => done({ kind: "done", ports: [20_000] }) },
    paths: {
      async *read(node, _what, open) {
        yield* open(node, null);
      },
    },
    job: async () => undefined,
    async *send(peer) {
      if (peer === idOf("a")) await new Promise(() => {});
      yield [null, [20_000], null];
    },
  });
  const tasks = [
    taskView({ node: idOf("a") }),
    taskView({ node: idOf("b"), image: "nginx" }),
    taskView({ node: idOf("c") }),
  ];
  const views = await inspector.listenersOf(tasks, 400);
  // The last task is a process, whose port on the machine stands for the one in its file.
  expect(views.map(({ ports }) => ports)).toEqual([null, [20_000], [8_080]]);
});
