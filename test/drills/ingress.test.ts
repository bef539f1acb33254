import { join } from "node:path";
import { beforeAll, expect, test } from "vitest";
import type { DoctorView } from "../../contract/doctor.ts";
import type { DomainView, IngressView } from "../../contract/ingress.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { LocalView } from "../../contract/local.ts";
import { present } from "../../lib/assert.ts";
import type { Machine } from "../fixtures/machine.ts";
import { on, server } from "../fixtures/machine-image.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { type Sample, Traffic } from "../fixtures/traffic.ts";
import { need } from "../needs/need.ts";

// Covers: cli/commands/https/ cli/ingress/ conditions/ingress node/api/routes/ingress
// Covers: node/core/views/ingress/ node/features/ingress/ node/features/ingress/haproxy/
// Covers: node/features/ingress/probes/ node/features/overlay/drain/ state/apply/ingress/
// Covers: state/ingress/ state/schemas/ingress/ test/fixtures/https-requests
// Covers: test/fixtures/traffic-main

/* The ingress on three machines, under the requests of a client that repeats none. */

const machines = testMachines(3);
const [one, two, three, client] = [machines.at(1), machines.at(2), machines.at(3), machines.client];
const LONG = { timeout: 90_000, interval: 200 };
const SHOP = "shop.example.com";
const CHAT = "chat.example.com";
const shop = { version: 0, port: 8000, isBroken: false, routes: [] as readonly string[], keys: {} };
const CHECKED = {
  healthcheck: { test: "wget -qO- 127.0.0.1:$$PORT", interval: "500ms", retries: 60 },
};
let chat: Traffic;

/** It drops its open requests at SIGTERM. /slow takes a second. */
const APP = `
  process.on("SIGTERM", () => process.exit(0));
  const server = http.createServer(async (request, response) => {
    const body = await require("stream/consumers").text(request).catch(() => "");
    const page = process.env.VERSION + " for " + request.headers["x-forwarded-for"] + ": " + body;
    setTimeout(() => response.end(page), request.url === "/slow" ? 1000 : 0);
  }).listen(process.env.PORT);`;
const BROKEN = "setTimeout(() => process.exit(1), 1000)";
const ECHO = `${APP}
  new (require("/ws").Server)({ server }).on("connection", (socket) =>
    socket.on("message", (data) => socket.send(data)).on("error", () => {}));`;

function app(script: string, version: number, port: number, keys: object): object {
  const ws = join(import.meta.dirname, "../../node_modules/ws");
  return server(null, {
    command: ["/node", "--input-type=commonjs", "-e", script],
    environment: { VERSION: `v${version}`, PORT: String(port) },
    volumes: [`${process.execPath}:/node:ro`, `${ws}:/ws:ro`],
    expose: [String(port)],
    stop_signal: "SIGTERM",
    ...keys,
  });
}

function shopFile(change: Partial<typeof shop>): object {
  const { version, port, isBroken, routes, keys } = Object.assign(shop, change);
  const web = app(isBroken ? BROKEN : APP, version, port, {
    "x-orch": { domain: [SHOP, ...routes] },
    deploy: { replicas: 3, update_config: { parallelism: 2, monitor: isBroken ? "5s" : "100ms" } },
    ...keys,
  });
  return { services: { web } };
}

/** Returns when the update has ended, with its message. */
async function update(change: Partial<typeof shop>): Promise<string | undefined> {
  await one.put("shop", shopFile({ version: shop.version + 1, ...change }));
  const rollout = async (): Promise<JobView["services"][number]["rollout"]> =>
    (await one.get<JobView>("/v1/jobs/shop")).services[0]?.rollout;
  await expect.poll(async () => (await rollout())?.state, LONG).not.toBe("running");
  return (await rollout())?.message;
}

function curl({ host }: Machine, domain = SHOP, flags = ""): Promise<string> {
  const trust = `--cacert root.crt --resolve ${domain}:443:${host}`;
  return client.sh(`curl -sSf -m 3 ${trust} ${flags} https://${domain}/`);
}

async function serve(some: readonly Machine[], domain = SHOP): Promise<void> {
  for (const each of some) await expect.poll(() => curl(each, domain), LONG).toContain(client.host);
}

function health({ host }: Machine): Promise<string> {
  return client.sh(`curl -s -o /dev/null -w '%{http_code}' ${host}/.well-known/orch/health`);
}

function haproxies(machine: Machine): Promise<string> {
  return machine.sh("pgrep -x -r R,S,D haproxy || true");
}

async function proxyStates(): Promise<readonly string[]> {
  return (await one.get<IngressView>("/v1/ingress")).proxies.map(({ state }) => state);
}

async function routeOf(domain: string): Promise<DomainView | undefined> {
  return (await one.get<DomainView[]>("/v1/domains")).find((each) => each.domain === domain);
}

async function verdictOf(domain = SHOP): Promise<string> {
  const route = await routeOf(domain);
  return `${route?.state} ${route?.problem?.code ?? ""}`.trim();
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Sends POSTs through some machines during `work`, and returns those that have failed. */
async function failuresDuring(
  label: string,
  some: readonly Machine[],
  work: (traffic: Traffic) => Promise<void>,
): Promise<readonly Sample[]> {
  const targets = ["/", "/", "/slow"].flatMap((path) =>
    some.flatMap(({ host }) => ["https", "h2"].map((kind) => `${kind}://${SHOP}@${host}${path}`)),
  );
  const traffic = new Traffic(client, { targets, everyMs: 25, timeoutMs: 15_000 });
  try {
    await traffic.next(targets.length);
    await work(traffic);
    await traffic.next(3 * targets.length, ({ isOk }) => isOk);
  } finally {
    await traffic.stop();
  }
  const failed = traffic.samples.filter(({ isOk, text }) => !isOk || !text.endsWith(": order"));
  const slowest = Math.round(Math.max(...traffic.samples.map(({ tookMs }) => tookMs)));
  say(`${label}: ${failed.length} of ${traffic.samples.length} failed, slowest ${slowest} ms`);
  return failed;
}

beforeAll(async () => {
  need("haproxy", "openssl");
  await machines.start(`add ${process.execPath}; rm .${process.execPath}`);
  await machines.form(3);
});

test("`orch ingress enable` names a missing program and a taken port", async () => {
  // A character device 0:0 in an upper layer hides a file, only on this machine.
  await two.sh(`mkdir /run/hide; mknod /run/hide/haproxy c 0 0
    while path=$(which haproxy); do
      mount -t overlay -o "lowerdir=/run/hide:\${path%/*}" hide "\${path%/*}"
    done`);
  await three.daemon("site", "busybox httpd -f -p 0.0.0.0:443");
  await expect.poll(() => three.sh("ss -Hltn 'sport = :443'")).not.toBe("");
  const { code, stdout, stderr } = await one.attempt("orch ingress enable --internal-ca");
  expect(stdout + stderr).toMatch(/m2.*haproxy is not installed/);
  expect(stdout + stderr).toMatch(/m3.*Port 443 is taken by busybox/);
  expect(code).toBe(1);
  await two.sh("while umount -l hide 2>/dev/null; do :; done");
  await three.end("site", "KILL");
  await expect
    .poll(
      () => one.attempt("orch ingress status").then((status) => status.stdout + status.stderr),
      LONG,
    )
    .toContain("Port 443 is taken by busybox, or was");
  expect(await three.sh("ss -Hltn 'sport = :443'")).toBe("");
  await one.sh("orch ingress enable");
});

test("all nodes serve one certificate, and tell the task the client's true address", async () => {
  await client.sh("cat >root.crt", await two.sh("orch cert ca"));
  const talk = app(ECHO, 0, 80, { "x-orch": { domain: CHAT }, deploy: on(one) });
  await Promise.all([one.run("shop", shopFile({})), two.run("chat", { services: { talk } })]);
  const serials = new Set<string>();
  for (const machine of machines.all) {
    const forged = "-H 'X-Forwarded-For: 192.0.2.1'";
    expect(await curl(machine, SHOP, forged)).toBe(`v0 for ${client.host}:`);
    const hello = `openssl s_client -connect ${machine.host}:443 -servername ${SHOP}`;
    serials.add(await client.sh(`${hello} | openssl x509 -noout -serial`));
  }
  expect(serials.size).toBe(1);
  const targets = machines.all.map(({ host }) => `wss://${CHAT}@${host}/`);
  chat = new Traffic(client, { targets, everyMs: 100, timeoutMs: 15_000 });
  await chat.next(targets.length, ({ isOk }) => isOk);
});

test("no request fails in ten updates", { timeout: 300_000 }, async () => {
  const failed = await failuresDuring("ten updates", machines.all, async (traffic) => {
    for (let i = 0; i < 10; i++) expect(await update({})).toBe("updated");
    await traffic.next(20, ({ text }) => text.startsWith("v10 "));
  });
  expect(failed).toEqual([]);
});

test("no request fails in a broken update, or in one that changes the port", async () => {
  const failed = await failuresDuring(
    "a broken update, and a new port",
    machines.all,
    async (traffic) => {
      expect(await update({ isBroken: true, port: 8001 })).toContain("rolled back");
      expect(await update({ isBroken: false, port: 8002 })).toBe("updated");
      expect(await update({ port: 8003, keys: CHECKED })).toBe("updated");
      expect(await update({ port: 8004 })).toBe("updated");
      await traffic.next(20, ({ text }) => text.startsWith(`v${shop.version} `));
    },
  );
  expect(failed).toEqual([]);
});

test("no request fails in thirty changes of routes", async () => {
  const failed = await failuresDuring("thirty changes of routes", machines.all, async () => {
    for (let i = 0; i < 30; i++) {
      const domain = `n${i}.example.com`;
      await one.put("shop", shopFile({ routes: i % 2 ? [domain] : [domain, `${SHOP}/slow`] }));
      await serve([machines.at(1 + (i % 3))], domain);
    }
  });
  expect(failed).toEqual([]);
});

test.for(["USR2", "KILL"] as const)(
  "no request fails when orch restarts after SIG%s",
  async (signal) => {
    const before = await Promise.all(machines.all.map(haproxies));
    const failed = await failuresDuring(`restarts after SIG${signal}`, machines.all, async () => {
      for (const machine of machines.all) {
        await machine.end("node", signal);
        await machine.startNode("start");
        // The next proxy will learn of no change, so the replacements must have ended first.
        const own = () => machine.get(`/v1/nodes/${machine.name}`);
        await expect.poll(own, LONG).toMatchObject({ status: "ready" });
        await expect.poll(() => machine.get("/v1/tasks?job=shop"), LONG).toHaveLength(3);
      }
      await update({ keys: {} });
    });
    expect(failed).toEqual([]);
    expect(await Promise.all(machines.all.map(haproxies))).toEqual(before);
  },
);

test("the WebSockets of another service have stayed open all the time", async () => {
  await chat.next(3);
  const failed = await chat.stop();
  say(`WebSockets: ${failed.length} of ${chat.samples.length} messages failed`);
  expect(failed).toEqual([]);
});

test("a HAProxy that is killed comes back", async () => {
  await two.sh(`kill -KILL ${await haproxies(two)}`);
  const killedMs = Date.now();
  await expect.poll(() => curl(two), { timeout: 5_000 }).toContain(client.host);
  say(`HAProxy served again ${Date.now() - killedMs} ms after kill -9`);
});

test("when the manager's machine loses power, only its open requests fail", async () => {
  const { name } = present(
    (await Promise.all(machines.all.map((each) => each.get<LocalView>("/debug/raft")))).find(
      ({ role }) => role === "leader",
    ),
    "there is a leader",
  );
  const lost = machines.at(Number(name.slice(1)));
  const others = machines.all.filter((each) => each !== lost);
  expect((await machines.containers("shop.web", 3)).map(({ machine }) => machine)).toContain(lost);
  let lostMs = 0;
  const failed = await failuresDuring("loss of power", others, async (traffic) => {
    lostMs = Date.now();
    await lost.powerOff();
    await traffic.next(150, ({ atMs, tookMs }) => atMs > lostMs && tookMs < 1_900);
  });
  const lastMs = Math.max(lostMs, ...failed.map(({ atMs }) => atMs)) - lostMs;
  say(
    `The last of them began ${lastMs} ms after the loss: ${[...new Set(failed.map(({ text }) => text))].join(", ")}`,
  );
  expect(lastMs).toBeLessThan(5_000);
});

test("all machines restart, and the first has its certificates without a quorum", async () => {
  await Promise.all(machines.all.map((each) => each.powerOff()));
  await one.powerOn();
  await one.startEngine();
  await one.daemon("node", "orch node start");
  const status = (): Promise<string> => curl(one, SHOP, "--no-fail -o /dev/null -w '%{http_code}'");
  await expect.poll(status).toMatch(/^\d+$/);
  say(`Without a quorum: status ${await status()}, health ${await health(one)}`);
  await Promise.all([two.boot(), three.boot()]);
  await serve(machines.all);
  await serve(machines.all, CHAT);
});

test("`--label` stops the other proxies, and frees their ports", async () => {
  await one.sh("orch node label m1 edge=true; orch ingress enable --label edge=true");
  for (const each of [two, three])
    expect(await each.sh("ss -Hltn 'sport = :80 or sport = :443'")).toBe("");
  await serve([one]);
  await one.sh("orch ingress enable --all-nodes");
  expect(await proxyStates()).toEqual(["serving", "serving", "serving"]);
});

test("a route serves only after an answer, and a task that answers gets few probes", async () => {
  const scripts = {
    good: "http.createServer((_, to) => { console.log('asked'); to.writeHead(404).end(); }).listen(80)",
    grpc: "http2.createServer().listen(80)",
    wrong: "http.createServer().listen(3000)",
  };
  const services = Object.entries(scripts).map(([name, script]) => [
    name,
    app(script, 0, 80, { "x-orch": { domain: `${name}.example.com` }, stop_signal: "SIGKILL" }),
  ]);
  await one.put("kinds", { services: Object.fromEntries(services) });
  const seen = new Set<string>();
  const verdicts = (): Promise<string[]> =>
    Promise.all(
      Object.keys(scripts).map(async (name) => {
        const verdict = await verdictOf(`${name}.example.com`);
        if (!verdict.startsWith("waiting ")) seen.add(`${name} ${verdict}`);
        return verdict;
      }),
    );
  await expect
    .poll(verdicts, LONG)
    .toEqual(["serving", "failing route-not-http", "failing route-port-closed"]);
  expect([...seen]).toHaveLength(3);
  // The first probe, the last check, and its repeat after each of the three tasks reports a port.
  expect((await one.sh("orch logs kinds")).match(/asked/g)?.length).toBeLessThanOrEqual(5);
});

test("a firewall that closes the only proxy fails its routes, until the doctor's advice is followed", async () => {
  await one.sh("orch node label m1 edge=true; orch ingress enable --label edge=true");
  await one.sh("iptables -A INPUT -i eth0 -p tcp -m multiport --dports 80,443 -j DROP");
  const closedMs = Date.now();
  await expect.poll(() => verdictOf(), LONG).toBe("failing port-blocked");
  say(`The closed ports showed after ${Date.now() - closedMs} ms`);
  await expect(curl(one)).rejects.toThrow("curl");
  const { findings } = await one.get<DoctorView>("/v1/doctor");
  const closed = findings.filter(({ message }) => message.includes("TCP ports 80 and 443"));
  expect(closed).toMatchObject([{ node: "m1", severity: "problem" }]);
  await one.sh(closed[0]?.fix ?? "false");
  await expect.poll(() => verdictOf(), LONG).toBe("serving");
  await serve([one]);
});

test("the doctor's advice opens the published port of a process", async () => {
  const web = { command: "busybox httpd -f -p 8099", ports: ["8099:8099"], deploy: on(one) };
  await one.run("plain", { services: { web } });
  await one.sh("iptables -A INPUT -i eth0 -p tcp --dport 8099 -j DROP");
  const { findings } = await one.get<DoctorView>("/v1/doctor");
  await one.sh(findings.find(({ message }) => message.includes("port 8099"))?.fix ?? "false");
  expect(await client.sh(`curl -s -m 3 ${one.host}:8099/none`)).toContain("404");
});

test.for([
  ["failing proxy-missing", "orch node label m1 edge=false"],
  ["off ingress-off", "orch ingress disable --yes"],
] as const)("the remedy ends the state %s", async ([verdict, cause]) => {
  await one.sh(cause);
  await expect.poll(() => verdictOf(), LONG).toBe(verdict);
  await one.sh(`orch ${(await routeOf(SHOP))?.problem?.remedy?.join(" ")}`);
  await expect.poll(() => verdictOf(), LONG).toBe("serving");
  await serve(machines.all);
});

test("a drained node tells load balancers to keep away, and still serves", async () => {
  expect(await health(three)).toBe("200");
  await one.sh("orch node drain m3");
  await expect.poll(() => health(three)).toBe("503");
  await serve([three]);
  expect(await health(two)).toBe("200");
});

test("a node that leaves or is uninstalled leaves no HAProxy", async () => {
  await three.sh("orch node leave");
  await expect.poll(() => haproxies(three)).toBe("");
  expect(await haproxies(two)).not.toBe("");
  await serve([one]);
  await two.sh("orch node uninstall --force");
  expect(await haproxies(two)).toBe("");
});
