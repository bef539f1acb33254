import { beforeAll, beforeEach, expect, test, vi } from "vitest";
import { server } from "../fixtures/machine-image.ts";
import type { Container } from "../fixtures/machines.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { Traffic } from "../fixtures/traffic.ts";
import { need } from "../needs/need.ts";

// Covers: node/features/overlay/ node/features/overlay/agent/ node/features/overlay/firewall/
// Covers: node/features/overlay/tunnel/ node/features/overlay/inspection/ cli/commands/networks/
// Covers: node/core/views/overlay/

/* Harms the second of two machines, and checks what a user then sees. */

const machines = testMachines(2);
const [one, two, client] = [machines.at(1), machines.at(2), machines.client];
const REPAIR_MS = 10_000;
const PACE = { everyMs: 50, timeoutMs: 5_000 };
let web: Container;
let db: Container;

/** Tries names, service addresses and published ports in both directions. */
async function tryAll(): Promise<void> {
  [web, db] = await Promise.all([machines.container("shop.web"), machines.container("shop.db")]);
  const published = [`${two.host}:8080`, `${one.host}:8081`].map((url) => client.fetch(url));
  expect(await Promise.all([web.fetch("db"), db.fetch("web"), ...published])).toEqual([
    `shop.db on m2 to ${web.address}`,
    `shop.web on m1 to ${db.address}`,
    `shop.web on m1 to ${client.host}`,
    `shop.db on m2 to ${client.host}`,
  ]);
}

async function works(): Promise<void> {
  await vi.waitFor(tryAll, { timeout: 45_000, interval: 300 });
}

beforeAll(async () => {
  need("socat");
  await machines.start();
  // Many distributions have this strict check of source addresses.
  await one.sh("echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter");
  await machines.form(2);
  await one.put("blog", { services: { web: server(two) } });
  await one.put("shop", {
    services: { web: server(one, { ports: ["8080:80"] }), db: server(two, { ports: ["8081:80"] }) },
  });
});

beforeEach(works);

test("a container cannot send with the address of another one", async () => {
  const forger = await machines.container("blog.web");
  await one.daemon("heard", `${web.inNetwork} socat -u UDP4-RECV:99 -`);
  const send = (from: Container, word: string): Promise<string> =>
    two.sh(`echo ${word} | ${from.inNetwork} socat -u - UDP4:${web.address}:99,bind=${db.address}`);
  const heardAfter = (word: string): Promise<string> => send(db, word).then(() => one.log("heard"));
  await expect.poll(() => heardAfter("before")).toContain("before");
  const macs = await Promise.all(
    [db, forger].map((each) => each.sh("cat /sys/class/net/eth0/address")),
  );
  // With a fixed entry for its gateway, the forger needs no answer to send.
  const gateway = await forger.sh("ip route | awk '/default/ {print $3}'");
  await two.sh(`${forger.inNetwork} ip address add ${db.address}/32 dev eth0`);
  for (const mac of macs) {
    await two.sh(`${forger.inNetwork} ip link set eth0 address ${mac}
      ${forger.inNetwork} ip neigh replace ${gateway} dev eth0 lladdr $(cat /sys/class/net/orchb-*/address)`);
    await send(forger, "forged");
    await forger.sh(`arping -U -c 1 -I eth0 ${db.address} || true`);
    expect(await web.fetch("db")).toContain("shop.db");
  }
  await two.sh(`${forger.inNetwork} ip address del ${db.address}/32 dev eth0`);
  await expect.poll(() => heardAfter("after")).toContain("after");
  expect(one.log("heard")).not.toContain("forged");
});

test("a flood of lookups from one container does not starve its neighbour", async () => {
  const [flooder, nameServer] = [await machines.container("blog.web"), await db.nameServer()];
  const query = "000101000001000000000000037765620000010001";
  const flood = `const socket = dgram.createSocket("udp4"), query = Buffer.from("${query}", "hex");
    let sent = 0;
    (function burst() {
      for (let n = 0; n < 100; n++) socket.send(n % 10 ? query : "garbage", 53, "${nameServer}");
      if ((sent += 100) === 10000) console.log("flooding");
      setImmediate(burst);
    })()`;
  await two.daemon("flood", `${flooder.inNetwork} node -e '${flood}'`);
  await expect.poll(() => two.log("flood")).toMatch(/^flooding/);
  const traffic = new Traffic(db, { ...PACE, targets: [`dns://${nameServer}/web`] });
  await traffic.next(50);
  await two.end("flood", "KILL");
  expect(await traffic.stop()).toEqual([]);
});

test("after kill -9 of orch, no request and no lookup fails", async () => {
  const published = [
    `http://${two.host}:8080`,
    `http://[${two.host6}]:8080`,
    `http://${one.host}:8081`,
  ];
  const inner = [`dns://${await db.nameServer()}/web`, `http://${(await db.lookup("web")).join()}`];
  const all = [
    new Traffic(client, { ...PACE, targets: published }),
    new Traffic(db, { ...PACE, targets: inner }),
  ];
  const flow = (): Promise<unknown> => Promise.all(all.map((each) => each.next(30)));
  await flow();
  // Without its manager, the cluster changes nothing. The new process adopts what it finds.
  await one.end("node", "KILL");
  await flow();
  await one.startNode("start");
  await flow();
  await two.end("node", "KILL");
  await expect.poll(() => one.sh("orch node ls")).toMatch(/m2.*down/);
  await flow();
  const failed = await Promise.all(all.map((each) => each.stop()));
  await two.startNode("start");
  expect(failed).toEqual([[], []]);
});

test("a firewall that drops the tunnel's port is reported by name", async () => {
  // The table `inet` also closes the way over IPv6.
  const chain = "chain input { type filter hook input priority 0; udp dport 7400 drop; }";
  const before = one.log("node").length;
  await two.sh(`nft 'table inet closed { ${chain}; }'`);
  try {
    await expect
      .poll(() => one.log("node").slice(before), { timeout: 15_000 })
      .toMatch(/m2.*UDP.*7400/);
    const { code, stdout, stderr } = await one.attempt("orch why-unreachable shop.web db:80");
    expect(stdout + stderr).toMatch(/UDP.*7400/);
    expect(code).toBe(1);
  } finally {
    await two.sh("nft delete table inet closed");
  }
});

test.for([
  ["the tunnel", "ip link del $(ls /sys/class/net | grep orchw-)"],
  ["the rules of iptables", "iptables -P FORWARD DROP; iptables -F"],
  ["all rules", "nft flush ruleset"],
] as const)("if another tool removes %s, that is repaired within 10 s", async ([, harm]) => {
  // By then, the node looks for damage only if the kernel reports a change.
  const monitorAgeS = async () => Number((await two.attempt("ps -C nft -o etimes=")).stdout);
  await expect.poll(monitorAgeS, { timeout: 40_000, interval: 500 }).toBeGreaterThan(5);
  const [before, startMs] = [two.log("node").length, performance.now()];
  await two.sh(harm);
  await expect.poll(() => two.log("node").slice(before)).toContain("Overlay repaired");
  await works();
  expect(performance.now() - startMs).toBeLessThan(REPAIR_MS);
  const stranger = await machines.container("blog.web");
  await expect(stranger.fetch(db.address)).rejects.toThrow(/exit 124|connect/);
});

test("a frozen agent and a frozen wireguard-go do not hold up the firewall", async () => {
  const sockets = await two.sh("ss -Hulpn 'sport = :7353 or sport = :7400'");
  const pids = sockets.match(/(?<=pid=)\d+/g)?.join(" ");
  const before = two.log("node").length;
  const news = (): string => two.log("node").slice(before);
  await two.sh(`kill -STOP ${pids}; nft delete $(nft list tables inet | grep orch_)`);
  try {
    await expect.poll(news, { timeout: REPAIR_MS }).toContain("its rules in nftables");
    await expect.poll(news).toContain("the agent had ended or did not answer");
  } finally {
    await two.sh(`kill -CONT ${pids} || true`);
  }
  await works();
});

test("if the engine cannot make the bridge again, `orch doctor` says what helps", async () => {
  const findings = async () => (await two.attempt("orch doctor")).stdout.replaceAll(/\s+/g, " ");
  await two.sh("nft flush ruleset; ip link del $(ls /sys/class/net | grep orchb-)");
  await expect.poll(findings, { timeout: 30_000 }).toContain("Restart the engine");
  await two.end("engine", "TERM");
  await two.startEngine();
  await works();
  await expect.poll(findings).not.toContain("The overlay is out of date");
});

test("after a restart of the engine, a service has the same address", async () => {
  const before = await web.lookup("db");
  await two.end("engine", "TERM");
  await two.startEngine();
  await works();
  expect(await web.lookup("db")).toEqual(before);
});

test.for([
  [
    "the engine's network",
    // The node is paused, because it could connect a container again before the network is gone.
    `node=$(cat /run/node.daemon); net=$(docker network ls -qf name=orch); all=$(docker ps -q)
     kill -STOP $node; trap "kill -CONT $node" EXIT
     for id in $all; do docker network disconnect -f $net $id & done; wait
     docker network rm $net`,
  ],
  ["the bridge", "ip link del $(ls /sys/class/net | grep orchb-)"],
] as const)("if somebody removes %s, the containers are connected again", async ([, harm]) => {
  await two.sh(harm);
  await expect(works()).resolves.toBeUndefined();
});

test("a task gets the MTU of its network, on a path that drops larger packets", async () => {
  const chain = "type filter hook output priority 0; tcp sport 99 ip length > 1300 drop;";
  await client.sh(`mkdir www; head -c 300000 /dev/zero >www/big; ip link set eth0 gso_max_segs 1
    nft 'table ip path { chain narrow { ${chain} }; }'`);
  await client.daemon("files", "busybox httpd -f -p 99 -h www");
  const networks = { default: { driver_opts: { "com.docker.network.driver.mtu": 1_300 } } };
  await one.put("narrow", { services: { app: server(one) }, networks });
  const app = await machines.container("narrow.app");
  expect(await app.fetch(`${client.host}:99/big`)).toHaveLength(300_000);
  await one.sh("orch stop narrow --yes");
  await expect.poll(() => one.sh("ip route")).not.toContain(`${app.address} `);
});

test("a machine that boots has its part of the overlay again", async () => {
  const [address] = await web.lookup("db");
  await two.daemon("quiet", `${db.inNetwork} socat TCP-LISTEN:90 PIPE`);
  await one.daemon("idle", `${web.inNetwork} socat -u TCP:${address}:90,retry=30 -`);
  const open = (): Promise<string> => one.sh(`${web.inNetwork} ss -Htn state established`);
  await expect.poll(open).toContain(":90");
  await two.powerOff();
  await expect.poll(open).toBe("");
  await expect.poll(() => web.lookup("tasks.db")).toEqual([]);
  await expect.poll(() => web.fetch("db").catch(String)).toContain("refused");
  await two.boot();
  await works();
});

test("a program keeps its port when it restarts and after a reboot, until `orch run`", async () => {
  const file = { services: { forge: server(one, { ports: ["22:80"] }) } };
  const status = async (): Promise<string> => (await one.attempt("orch status")).stdout;
  const listeners = (): Promise<string> => two.sh("ss -Hltnp 'sport = :22'");
  // Like a node that joins later, m2 is not asked.
  await two.end("node", "KILL");
  await two.daemon("sshd", "busybox httpd -f -p 0.0.0.0:22");
  await one.put("git", file);
  await two.startNode("start");
  await expect.poll(status).toMatch(/m2 does not answer port 22\/tcp of git[^]*busybox/);
  const again = await one.attempt("orch run --name git -", JSON.stringify(file));
  expect(again.stderr).toContain("orch does not answer port 22/tcp on m2, because busybox");
  await two.powerOff();
  await two.boot();
  await works();
  expect(await listeners()).toBe("");
  await expect.poll(status).toContain("m2 does not answer port 22/tcp");
  await one.run("git", file);
  await expect.poll(() => client.fetch(`${two.host}:22`)).toContain("git.forge");
  await expect.poll(status).not.toContain("22/tcp");
});
