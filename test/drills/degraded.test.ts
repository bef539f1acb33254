import { expect, onTestFinished, test } from "vitest";
import type { ClusterView } from "../../contract/cluster.ts";
import type { Condition } from "../../contract/conditions.ts";
import type { IngressView } from "../../contract/ingress.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { present } from "../../lib/assert.ts";
import { importHookImage } from "../fixtures/provider.ts";
import { sicken } from "../fixtures/servers/sickness.ts";
import { FLOATING, untilWell } from "../fixtures/shop/open-shop.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: node/core/vitals/ node/core/manager/degradations node/machine/vitals conditions/degraded
// Covers: scheduler/maintenance/degraded state/apply/nodes/degradation state/nodes/degradation

/* The manager, which holds the address of a site without a health check, loses packets. */

const { lab, operator } = await testShop();
const { laptop, servers } = lab;
const visitors = new Visitors(laptop, [FLOATING]);
const LONG = { timeout: 600_000 };
const SOON = { timeout: 240_000, interval: 1_000 };
const SITE = `name: site
services:
  web:
    image: debian:13-slim
    command: sh -c 'mkdir /www; echo page >/www/index.html; exec busybox httpd -f -p 80 -h /www'
    init: true
    deploy: { replicas: 3 }
    x-orch: { domain: ${DOMAIN} }`;
let [sick, witness] = [lab.server(2), lab.server(1)];

async function holder(): Promise<string> {
  const { proxies } = await witness.get<IngressView>("/v1/ingress");
  return proxies.flatMap(({ name, floating }) => (floating?.state === "holds" ? name : [])).join();
}

async function degraded(): Promise<readonly Condition[]> {
  const all = await witness.get<readonly Condition[]>("/v1/conditions");
  return all.filter(({ code }) => code === "node-degraded");
}

async function places(): Promise<readonly (string | null)[]> {
  const tasks = await witness.get<readonly TaskView[]>("/v1/tasks?job=site");
  return tasks.filter(({ state }) => state === "running").map(({ nodeName }) => nodeName);
}

test("the site opens", LONG, async () => {
  await importHookImage(laptop);
  await laptop.sh(`orch ingress enable --install --internal-ca --address ${FLOATING.host}`);
  await laptop.sh("cat >compose.yaml; orch run; orch cert ca >root.crt", SITE);
  await untilWell({ lab, operator, visitors });
  const name = await holder();
  sick = present(
    servers.find((each) => each.name === name),
    "a server holds the address",
  );
  witness = lab.server(sick === lab.server(1) ? 2 : 1);
  await laptop.sh(`orch cluster transfer ${name}`);
  expect(await degraded()).toEqual([]);
});

test("a server that loses packets hands over all its work", LONG, async () => {
  onTestFinished(await sicken(sick, "loss-20"));
  await expect.poll(degraded, SOON).toMatchObject([{ subject: { name: sick.name } }]);
  await expect.poll(holder, SOON).toMatch(new RegExp(`^(?!${sick.name})s\\d$`));
  await expect.poll(places, SOON).not.toContain(sick.name);
  const { manager } = await witness.get<ClusterView>("/v1/cluster");
  expect(manager).not.toBe((await witness.get<NodeView>(`/v1/nodes/${sick.name}`)).id);
  const visits = await visitors.during(() => visitors.further(40), ["page"]);
  expect(visits.filter((visit) => !isConfirmed(visit))).toEqual([]);
  expect(await witness.sh("orch node ls")).toMatch(new RegExp(`${sick.name} .*degraded`));
});

test("it takes the address if no other proxy can", LONG, async () => {
  const others = servers.filter((each) => each !== sick);
  onTestFinished(await sicken(sick, "loss-5"));
  for (const each of others) await each.sh("mv /usr/sbin/keepalived /root; pkill -x keepalived");
  await expect.poll(holder, SOON).toBe(sick.name);
  expect(await degraded()).toHaveLength(1);
  for (const each of others) await each.sh("mv /root/keepalived /usr/sbin");
  await expect.poll(holder, SOON).toMatch(new RegExp(`^(?!${sick.name})s\\d$`));
});

test("the setting ends the treatment, and the node returns by itself", LONG, async () => {
  await witness.sh("orch cluster degraded report");
  await expect
    .poll(degraded, SOON)
    .toMatchObject([{ cause: expect.stringContaining("only reported") }]);
  await expect.poll(degraded, SOON).toEqual([]);
});
