import { expect, test } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { routeObstacle, settingsObstacle, tunnelPort } from "./requirements.ts";
import { kernelNames, tagOf } from "./site.ts";

const RANGE = "10.192.0.0/11";

test.for([
  ["10.200.0.0/24", true],
  ["10.192.0.0/11", true],
  ["10.224.0.0/24", false],
  ["10.0.0.0/8", false],
  ["0.0.0.0/1", false],
] as const)("a route to %s keeps a node out of the overlay: %s", ([subnet, isInTheWay]) => {
  const found = routeObstacle([{ subnet, device: "eth1" }], RANGE, []);
  expect(found?.reason.includes(`${subnet} on eth1`) ?? false).toBe(isInTheWay);
});

test("a second node on a machine names the first one", () => {
  const peer = { node: nodeId("first"), name: "alpha" };
  const route = { subnet: "10.192.0.0/16", device: kernelNames(tagOf(peer.node)).tunnel };
  expect(routeObstacle([route], RANGE, [peer])).toMatchObject({
    sharesMachine: true,
    reason: "the node alpha carries it on the same machine",
  });
});

test("a node that no other machine can reach leaves the kernel alone", () => {
  const listen = ["/ip4/127.0.0.2/tcp/7400", "/ip6/::1/tcp/7400"];
  const found = settingsObstacle({ overlay: true, listen, driver: null, publish: "" });
  expect(found?.reason).toBe("it listens only on loopback");
  expect(tunnelPort([...listen, "/ip4/0.0.0.0/tcp/7500"])).toBe(7500);
});
