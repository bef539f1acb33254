import { describe, expect, it, test } from "vitest";
import type { Constraint, PortSpec } from "../../state/spec.ts";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";

/** Tests how the settings in a Compose file affect the choice of nodes and ports. */

/** The node of each task of the service, or null for a task that was not placed. */
function nodesFor(constraint: Constraint): (string | null)[] {
  const cluster = new TestCluster();
  cluster.admitWith("a", {
    labels: { zone: "eu", "disk.type": "SSD" },
    publishAddress: "10.0.0.5",
    addresses: ["/ip4/192.168.7.5/tcp/7400"],
  });
  cluster.admitWith("b", { labels: { zone: "us" }, publishAddress: "10.0.1.5", addresses: [] });
  cluster.put("j", serviceSpec("s", { constraints: [constraint] }));
  cluster.pass();
  return cluster.live("j").map(({ node }) => node);
}

test.each<[string, "==" | "!=", string, string | null]>([
  ["node.labels.zone", "==", "EU", "id-a"],
  ["node.labels.zone", "!=", "Eu", "id-b"],
  ["node.labels.disk.type", "==", "ssd", "id-a"],
  ["node.name", "==", "B", "id-b"],
  ["node.ip", "==", "10.0.1.5", "id-b"],
  ["node.ip", "==", "10.0.0.0/24", "id-a"],
  ["node.ip", "==", "192.168.0.0/16", "id-a"],
  ["node.ip", "!=", "10.0.0.0/24", "id-b"],
  ["node.ip", "==", "172.16.0.0/12", null],
])("%s %s %s is met by %s", (attribute, operator, value, node) => {
  expect(nodesFor({ attribute, operator, value })).toEqual([node]);
});

function hostPorts(cluster: TestCluster): (number | undefined)[] {
  return cluster.live("j").map(({ ports }) => ports[0]?.host);
}

describe("a range of host ports", () => {
  const range: PortSpec = {
    container: 80,
    host: null,
    hostRange: { first: 9000, last: 9002 },
    protocol: "tcp",
  };
  it("gives each task the first free port", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    cluster.put("j", serviceSpec("s", { ports: [range], replicas: 4 }));
    cluster.pass();
    expect(hostPorts(cluster)).toEqual([9000, 9001, 9002, undefined]);
  });

  it("leaves the ports that the same service names", () => {
    const cluster = new TestCluster();
    cluster.admit("a");
    const named: PortSpec = { container: 81, host: 9000, protocol: "tcp" };
    cluster.put("j", serviceSpec("s", { ports: [range, named] }));
    cluster.pass();
    expect(hostPorts(cluster)).toEqual([9001]);
  });
});
