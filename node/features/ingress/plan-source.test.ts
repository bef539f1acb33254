import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import { present } from "../../../lib/assert.ts";
import { MemoryNode, memoryVault } from "../../../test/fixtures/api-server.ts";
import { jobPut, serviceSpec } from "../../../test/fixtures/cluster.ts";
import { NodeWorld } from "../../../test/fixtures/node-world.ts";
import { peersOf } from "../../../test/fixtures/peers.ts";
import type { UserCommand } from "../../core/request.ts";
import { OWN } from "./certificates/kinds.ts";
import { newRoot, newLeaf } from "./certificates/signing.ts";
import { Offers } from "./plan.ts";
import { PlanSource } from "./plan-source.ts";
import { IngressRecords } from "./records.ts";

const { signal } = new AbortController();

test("only a node that is to run a proxy gets a plan and keys", async () => {
  const { world, a } = NodeWorld.founded();
  const [b, c] = [world.join("b", a), world.join("c", a)];
  const local = new MemoryNode(world, a);
  const [peers, records] = [peersOf(a.id, local), new IngressRecords(local, memoryVault())];
  const source = new PlanSource(
    peers,
    local,
    records,
    new Offers(() => a.node.replica.state, records),
  );
  const write = (command: UserCommand) =>
    local.request({ kind: "write", key: crypto.randomUUID(), command }, 5_000);
  const enable = (isEnabled: boolean) => {
    const constraints = [{ attribute: "node.name", operator: "!=", value: "c" }];
    const rest = { httpPort: 80, httpsPort: 443, loadBalancers: [], authority: { kind: "none" } };
    const data = Buffer.from(JSON.stringify({ isEnabled, constraints, ...rest }));
    const content = { name: INGRESS_SETTINGS, data: data.toString("base64url") };
    return write({ kind: "config-put", ...content, ifVersion: null });
  };
  const pair = await newLeaf(await newRoot(Date.now()), "shop.test", Date.now());
  await records.put(OWN, "shop.test", pair, null);
  const routes = [{ domain: "shop.test", path: "/", port: 80 }];
  await write(jobPut("shop", serviceSpec("web", { routes })));
  await enable(true);
  const own = await source.fresh(new Map());
  expect([...own.pairs.values()]).toEqual([pair]);
  const digests = [present(own.plan?.domains[0]?.[1] ?? null, "the domain has a certificate")];
  const asked = Buffer.from(JSON.stringify({ kind: "proxy-plan", isFresh: false, digests }));
  const getsKey = async ({ id }: typeof b) =>
    (await text(peers.serve(id, asked, signal))).includes("PRIVATE KEY");
  expect([await getsKey(b), await getsKey(c)]).toEqual([true, false]);
  await enable(false);
  expect(await getsKey(b)).toBe(false);
  expect(await source.fresh(own.pairs)).toEqual({ plan: null, pairs: new Map() });
});
