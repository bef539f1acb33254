import { expect, test, vi } from "vitest";
import type { Condition } from "../../contract/conditions.ts";
import type { IngressView } from "../../contract/ingress.ts";
import { present } from "../../lib/assert.ts";
import * as provider from "../fixtures/provider.ts";
import { NET, type Server } from "../fixtures/servers/server.ts";
import { testShop } from "../fixtures/shop/test-shop.ts";
import { DOMAIN, isConfirmed, Visitors } from "../fixtures/shop/visitors.ts";

// Covers: cli/commands/https/ cli/ingress/failover conditions/ingress examples/hooks/
// Covers: node/api/routes/ingress node/api/submit/failover-checks node/features/ingress/
// Covers: node/features/ingress/failover/ state/ingress/ state/schemas/ingress/

/* The floating address and the hooks, as visitors see them. The tests run in order. */

const { lab } = await testShop();
const { laptop, servers } = lab;
const [ADDRESS, ADDRESS_6, ROUTED] = [`${NET}.100`, "fd00:88::100", "203.0.113.50"];
const visitors = new Visitors(laptop, [{ name: "floating", host: ADDRESS }]);
const SLOW = { timeout: 400_000 };
const SOON = { timeout: 120_000, interval: 250 };
const EXAMPLES = "/usr/local/lib/node_modules/orch/examples/hooks";
const SITE = `name: site
services:
  web:
    image: debian:13-slim
    command: sh -c 'cd /tmp; echo open >index.html; exec busybox httpd -f -p 80'
    init: true
    ports: ["8080:80"]
    deploy: { mode: global }
    x-orch: { domain: ${DOMAIN} }`;

const sh = (script: string) => laptop.sh(`exec 2>&1; ${script}`);
const onAll = (script: string) => Promise.all(servers.map((each) => each.sh(script)));
const refusal = (script: string) => sh(`if ${script}; then exit 1; fi`);
const status = async (): Promise<IngressView> =>
  JSON.parse(await laptop.sh("orch ingress status --json"));

async function problems(): Promise<readonly Condition[]> {
  const { stdout } = await laptop.attempt("orch status --json");
  const all: Condition[] = JSON.parse(stdout).conditions;
  return all.filter(({ severity }) => severity === "critical" || severity === "warning");
}

/** As the kernels have it. */
async function holders(address = ADDRESS): Promise<readonly string[]> {
  const on = servers.filter(({ isOn }) => isOn);
  const found = await Promise.all(on.map((each) => each.sh(`ip address show to ${address}`)));
  return on.filter((_, at) => found[at] !== "").map(({ name }) => name);
}

/** Waits until all proxies could take the address, and returns the one that has it. */
async function settled(): Promise<Server> {
  // All of it must hold in one answer, because a proxy may miss the next survey.
  const holder = await vi.waitFor(async () => {
    const { proxies, failover } = await status();
    const parts = proxies.map(({ floating }) => floating?.state ?? "");
    expect(parts.toSorted().join()).toMatch(/^(?:holds|ready),ready,ready$/);
    expect(failover).toMatchObject({ state: "serving", problem: null });
    return failover?.holder;
  }, SOON);
  return present(
    servers.find(({ name }) => name === holder),
    "a server holds the address",
  );
}

async function moved(from: Server): Promise<void> {
  const isOld = async () => (await holders()).map((name) => name === from.name);
  await expect.poll(isOld, SOON).toEqual([false]);
}

function served(): Promise<unknown> {
  return visitors.during(() => visitors.served(["page"]), ["page"]);
}

async function failuresDuring(work: () => Promise<unknown>): Promise<readonly unknown[]> {
  const all = () => work().then(() => visitors.served(["page"]));
  return (await visitors.during(all, ["page"])).filter((visit) => !isConfirmed(visit));
}

test("an address that cannot be used is refused, and nothing changes", SLOW, async () => {
  await provider.importHookImage(laptop);
  await sh(`ip address add ${NET}.101/32 dev eth0`);
  const { settings } = await status();
  expect(settings).toMatchObject({ isEnabled: false });
  for (const [address, reason] of [
    [`${NET}.101`, "is in use: the machine with the MAC address 02:00:00:00:00:10"],
    [lab.server(2).host, "is an address of the node s2"],
    [laptop.host, "is the gateway"],
    [`${NET}.255`, "stands for a whole network"],
    [ROUTED, "is not on the network of any node"],
    ["127.0.0.9", "cannot reach a machine"],
    [`${ADDRESS}/24`, "without a prefix length"],
    [`${ADDRESS} --hook no.thing`, "no"],
  ])
    expect(await refusal(`orch ingress enable --internal-ca --address ${address}`)).toContain(
      reason,
    );
  expect(await status()).toEqual({ settings, proxies: expect.any(Array) });
});

test("one proxy holds the address for domains and published ports", SLOW, async () => {
  const said = await sh(`orch ingress enable --install --internal-ca --address ${ADDRESS}`);
  const [holder] = await holders();
  expect(said).toContain(`${holder} holds ${ADDRESS}`);
  await laptop.sh("cat >compose.yaml; orch run; orch cert ca >root.crt", SITE);
  await served();
  expect(await sh(`curl -sS --retry 9 --retry-all-errors http://${ADDRESS}:8080`)).toMatch(/open$/);
  expect([await holders(), await problems()]).toEqual([[(await settled()).name], []]);
});

test(
  "a restart of orch leaves it in place, and the node never takes it for its own",
  SLOW,
  async () => {
    const holder = await settled();
    const restart = () => holder.sh("systemctl restart orch").then(settled);
    expect(await failuresDuring(restart)).toEqual([]);
    expect(await holders()).toEqual([holder.name]);
    expect(await sh(`orch node inspect ${holder.name} --json`)).not.toContain(ADDRESS);
  },
);

test("it leaves a machine that loses power, and does not return to it", SLOW, async () => {
  const holder = await settled();
  expect(await sh(`orch status --what-if ${holder.name}`)).toContain("nothing stops");
  await holder.powerOff();
  await served();
  const next = await holders();
  await holder.powerOn();
  expect([(await settled()).name]).toEqual(next);
});

test(
  "a node that is cut off from the manager gives it up, though visitors reach it",
  SLOW,
  async () => {
    const holder = await settled();
    const others = servers.filter((each) => each !== holder).map(({ host }) => host);
    await holder.sh(
      `nft 'table ip cut { chain in { type filter hook input priority -9; ip saddr { ${others.join()} } ip protocol { tcp, udp } drop; }; }'`,
    );
    await moved(holder);
    await served();
    await holder.sh("nft delete table ip cut");
    expect(await settled()).not.toBe(holder);
  },
);

test("it leaves a proxy that hangs", SLOW, async () => {
  const holder = await settled();
  const pids = await holder.sh("pidof haproxy");
  await holder.sh(`kill -STOP ${pids}`);
  await moved(holder);
  await served();
  // The node may have replaced it by now.
  await holder.attempt(`kill -CONT ${pids}`);
  expect(await settled()).not.toBe(holder);
});

test("it leaves a proxy that hangs while no node has a manager", SLOW, async () => {
  await settled();
  const hosts = servers.map(({ host }) => host).join();
  await onAll(`nft 'table ip cut { chain in { type filter hook input priority -9;
      ip saddr { ${hosts} } iif eth0 ip protocol { tcp, udp } drop; }; }'
    lease=$(find /run/orch* -name lease.sh); test -n "$lease"; while sh $lease; do sleep 0.2; done`);
  await served();
  // Without leases, only the ranks can move the address.
  const [name] = await holders();
  const holder = present(
    servers.find((each) => each.name === name),
    "a server holds the address",
  );
  const pids = await holder.sh("pidof haproxy");
  await holder.sh(`kill -STOP ${pids}`);
  await moved(holder);
  await served();
  expect(await holders()).not.toContain(name);
  await holder.attempt(`kill -CONT ${pids}`);
  await onAll("nft delete table ip cut");
  // Until the tunnels are back, a request may wait 2 s for a task. That would prolong a handover.
  const quickPages = `for _ in $(seq 9); do curl -fsS --max-time 1 --output /dev/null \
    --cacert root.crt --resolve ${DOMAIN}:443:${ADDRESS} https://${DOMAIN} || exit; done`;
  await settled();
  await expect.poll(() => sh(quickPages), SOON).toBe("");
});

test("a drain and a stop move it without a failed request", SLOW, async () => {
  const first = await settled();
  expect(
    await failuresDuring(() => sh(`orch node drain ${first.name}`).then(() => moved(first))),
  ).toEqual([]);
  await sh(`orch node undrain ${first.name}`);
  const second = await settled();
  expect(
    await failuresDuring(() => second.sh("systemctl stop orch").then(() => moved(second))),
  ).toEqual([]);
  await second.sh("systemctl start orch");
});

test("the last machine takes it, without a quorum", SLOW, async () => {
  const holder = await settled();
  const last = present(
    servers.find((each) => each !== holder),
    "another server exists",
  );
  await expect.poll(() => last.sh("docker ps --quiet"), SOON).not.toBe("");
  const lost = servers.filter((each) => each !== last);
  await Promise.all(lost.map((each) => each.powerOff()));
  await served();
  expect(await holders()).toEqual([last.name]);
  await Promise.all(lost.map((each) => each.powerOn()));
});

test("firewalls that drop VRRP are a problem, and its advice ends it", SLOW, async () => {
  await settled();
  await Promise.all(servers.map((each) => each.install("ufw")));
  const close = "ufw allow 1:65535/tcp; ufw allow 1:65535/udp; ufw --force enable";
  // The others still hear the holder, so there is no conflict yet.
  await (await settled()).sh(close);
  await expect.poll(problems, SOON).toMatchObject([{ code: "address-at-risk" }]);
  await onAll(close);
  await expect.poll(problems, SOON).toMatchObject([{ code: "address-conflict" }]);
  const [, advice] = /`(ufw .*?)`/.exec((await problems())[0]?.cause ?? "") ?? [];
  await onAll(present(advice, "the problem has advice"));
  await expect.poll(problems, SOON).toEqual([]);
  await onAll("ufw disable");
});

test("an address of IPv6 replaces it, and moves too", SLOW, async () => {
  for (const [at, each] of lab.all.entries())
    await each.sh(`ip address add fd00:88::${10 + at}/64 dev eth0 nodad`);
  await sh("orch ingress enable --address FD00:88:0::100");
  visitors.servers = [{ name: "IPv6", host: `[${ADDRESS_6}]` }];
  const holder = await settled();
  expect([await holders(), await holders(ADDRESS_6)]).toEqual([[], [holder.name]]);
  await served();
  await holder.sh("systemctl restart orch");
  await settled();
  expect(await sh(`orch node inspect ${holder.name} --json`)).not.toContain(ADDRESS_6);
  holder.cut();
  await served();
  holder.heal();
  await expect.poll(() => holders(ADDRESS_6), SOON).toHaveLength(1);
});

test("a hook that fails is a problem, and runs until it succeeds", SLOW, async () => {
  await settled();
  const endpoint = await provider.startCloud(laptop, ROUTED);
  const deployWith = (token: string) =>
    sh(`echo ${token} | orch secret set hcloud_token -
      HCLOUD_ENDPOINT=${endpoint} FLOATING_IP_NAME=shop orch run ${EXAMPLES}/hetzner.yaml`);
  await deployWith("x".repeat(64));
  expect(await refusal("orch ingress enable --hook hetzner.assign")).toContain("own network");
  const said = await refusal(`orch ingress enable --address ${ROUTED} --hook hetzner.assign`);
  expect(said).toMatch(/The hook has failed. It exited with 1[^]*`orch logs ingress-hook-\d+`/);
  const output = async () => sh(`orch ${(await problems())[0]?.diagnosis?.arguments.join(" ")}`);
  await expect.poll(output, SOON).toContain("unable to authenticate");
  await deployWith(provider.TOKEN);
  visitors.servers = [{ name: "routed", host: ROUTED }];
  await served();
  expect(await refusal("orch ingress enable --hook none")).toContain("not on the network");
  await expect.poll(() => sh("orch job ls --quiet"), SOON).toBe("hetzner\nsite");
  expect([await holders(ADDRESS_6), await problems()]).toEqual([[], []]);
});

test("the hook moves a provider's address away from a dead machine", SLOW, async () => {
  const holder = await settled();
  expect(await sh(`ip route show ${ROUTED}`)).toContain(holder.host);
  await sh(`orch cluster transfer ${holder.name}`);
  await holder.powerOff();
  await served();
  await holder.powerOn();
  expect(await settled()).not.toBe(holder);
});

test("a reboot waits for the hook", SLOW, async () => {
  const holder = await settled();
  await expect.poll(problems, SOON).toEqual([]);
  const visits = await visitors.during(() => holder.reboot(), ["page"]);
  // A provider cannot move an open connection, so one that is under way may break.
  expect(visits.filter((visit) => !isConfirmed(visit)).length).toBeLessThanOrEqual(2);
  expect(await settled()).not.toBe(holder);
});

test("the hook keeps the healthy proxies in DNS", SLOW, async () => {
  await provider.startDns(laptop);
  await sh(`orch secret set dns_key dns/key.conf
    RECORD=${provider.ZONE} DNS_SERVER=${laptop.host} orch run ${EXAMPLES}/dns.yaml
    orch ingress enable --address none --hook dns.update`);
  const [listed, hosts] = [() => provider.addressesInDns(laptop), servers.map(({ host }) => host)];
  expect([await listed(), await holders(ROUTED)]).toEqual([hosts, []]);
  await lab.server(3).powerOff();
  await expect.poll(listed, SOON).toEqual(hosts.slice(0, 2));
  await lab.server(3).powerOn();
  await expect.poll(listed, SOON).toEqual(hosts);
});

test("a disabled ingress leaves no address and no keepalived behind", SLOW, async () => {
  await sh(`orch ingress enable --address ${ADDRESS} --hook none`);
  await (
    await settled()
  ).sh(
    "systemctl kill --kill-who=main -sSTOP orch; pkill -9 -x keepalived; systemctl kill --kill-who=main -sCONT orch",
  );
  await sh("orch ingress disable --yes");
  await expect.poll(() => holders(), SOON).toEqual([]);
  expect(await onAll("pgrep -x keepalived || :")).toEqual(["", "", ""]);
});
