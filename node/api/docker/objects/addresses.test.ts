import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../../../test/fixtures/cluster.ts";
import { warningsOf, webFile } from "../../../../test/fixtures/compose.ts";
import { dockerRequest as send } from "../../../../test/fixtures/docker-api.ts";

/* Since Docker 29, a client refuses a whole answer if a field for an address has another text. */

const NAME = "/dns/one.example/tcp/7400";

test.each([
  [[NAME, "/ip6/fd00::7/tcp/7400"], "fd00::7"],
  [[NAME], ""],
])("a node that advertises %j is a peer with the address %j", async (addresses, IP) => {
  const cluster = new TestCluster();
  cluster.admitWith("a", { addresses });
  cluster.put("shop", serviceSpec("web"));
  cluster.settle();
  const { body } = await send(cluster, "GET /networks/shop_default?verbose=true");
  expect(body.Peers).toEqual([{ Name: "a", IP }]);
  expect(body.Services.shop_web.Tasks).toMatchObject([{ Info: { "Host IP": IP } }]);
});

test("a name server that is no address is warned about, not shown, and kept by an update", async () => {
  expect(warningsOf(webFile("{image: a, dns: [pihole, 1.1.1.1, '1.1.1.1:53']}"))).toEqual([
    expect.stringContaining("orch ignores pihole, 1.1.1.1:53"),
  ]);
  const cluster = new TestCluster();
  const dns = ["pihole", "1.1.1.1", "fe80::1%eth0"];
  cluster.put("shop", serviceSpec("web", { options: { dns } }));
  const [{ ID, Version, Spec }] = (await send(cluster, "GET /services")).body;
  expect(Spec.TaskTemplate.ContainerSpec.DNSConfig.Nameservers).toEqual(dns.slice(1));
  const update = await send(cluster, `POST /services/${ID}/update?version=${Version.Index}`, Spec);
  expect(update.status).toBe(200);
  expect(cluster.state.jobs.get("shop")?.version).toBe(1);
});

test("the pools of a network show only addresses", async () => {
  const cluster = new TestCluster();
  const reserved = { a: "10.5.0.9", b: "printer" };
  const pools = [{ subnet: "10.5.0.0/16", ipRange: "10.5.0.1", gateway: "10.5.0.1/16", reserved }];
  const networks = [{ name: "lan", driver: "macvlan", ipam: { pools } }];
  cluster.put("shop", serviceSpec("web", { networks }));
  expect((await send(cluster, "GET /networks/shop_lan")).body.IPAM.Config).toEqual([
    { Subnet: "10.5.0.0/16", AuxiliaryAddresses: { a: "10.5.0.9" } },
  ]);
});
