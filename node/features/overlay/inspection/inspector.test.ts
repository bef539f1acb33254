import { expect, test } from "vitest";
import { MemoryNode } from "../../../../test/fixtures/api-server.ts";
import { idOf, jobSpec, serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../../test/fixtures/node-world.ts";
import { overlayShop, tcpPort } from "../../../../test/fixtures/overlay-shop.ts";
import { answerOf, peersOf, silence } from "../../../../test/fixtures/peers.ts";
import type { PortSpec } from "../../../../state/spec.ts";
import { newPorts } from "../../../core/views/overlay/overlay.ts";
import { LISTENERS, overlayInspector } from "./inspector.ts";
import { parseListeners } from "../listeners.ts";

const SOCKETS = `udp UNCONN 0 0 127.0.0.53%lo:53 0.0.0.0:* users:(("systemd-resolve",pid=7,fd=13))
udp UNCONN 0 0 0.0.0.0:7400 0.0.0.0:*
tcp LISTEN 0 128 [::]:22 [::]:* users:(("sshd",pid=9,fd=4))
tcp LISTEN 0 511 10.0.0.1:8080 *:* users:(("node",pid=11,fd=4))
`;

test("a listener counts if it covers the address of the published ports", () => {
  expect(parseListeners(SOCKETS, null)).toHaveLength(4);
  expect(parseListeners(SOCKETS, ["10.0.0.1"]).map(({ port }) => port)).toEqual([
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
  const local = {
    node: a.node,
    request: async () => ({ kind: "ok", index: 1, manager: null, body }) as const,
  };
  const peers = peersOf(idOf("c"), local, (peer, request) => {
    const { ports } = LISTENERS.schema.parse(JSON.parse(Buffer.from(request).toString()).question);
    const found = parseListeners(SOCKETS, null).filter((each) => ports.includes(each.port));
    return peer === idOf("a") ? silence() : answerOf(found);
  });
  return overlayInspector(peers, local, overlay).requireFreePorts(spec, () => true, 40);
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
