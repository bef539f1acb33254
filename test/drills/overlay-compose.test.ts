import { beforeAll, expect, onTestFinished, test } from "vitest";
import type { TaskView } from "../../contract/tasks.ts";
import { idleServices, on, server, serverOnEach } from "../fixtures/machine-image.ts";
import { machineFirewalls } from "../fixtures/host-firewalls.ts";
import type { Container } from "../fixtures/machines.ts";
import { testMachines } from "../fixtures/test-machines.ts";
import { need } from "../needs/need.ts";

// Covers: node/features/overlay/ node/features/overlay/agent/ node/features/overlay/firewall/
// Covers: state/overlay/ state/apply/overlay/ state/schemas/overlay/ node/core/overlay/
// Covers: state/overlay/traefik/ state/ports/

/* What the keys of a Compose file mean in a cluster of two machines. */

const machines = testMachines(2);
const [one, two, client] = [machines.at(1), machines.at(2), machines.client];
const NO_ANSWER = /exit 124|connect/;
let web: Container;
let db: Container;

beforeAll(async () => {
  need("socat", "tcpdump");
  await machines.start("add socat");
  await client.daemon("site", "busybox httpd -f -p 0.0.0.0:80 -h image/www");
  await machines.form(2);
  await one.run("shop", {
    services: {
      web: server(one, { networks: ["default", "back"], links: ["db:linked"], ports: ["8080:80"] }),
      db: server(two, {
        networks: { back: { aliases: ["database"] } },
        container_name: "store",
        hostname: "primary",
      }),
      echo: server(two, {
        command: ["socat", "UDP4-RECVFROM:53,fork", "SYSTEM:read line; echo $$SOCAT_PEERADDR"],
        ports: ["5300:53/udp"],
      }),
    },
    networks: { back: { internal: true }, default: { driver: "overlay", attachable: true } },
  });
  [web, db] = [await machines.container("shop.web"), await machines.container("shop.db")];
});

test.for(["db", "DB", "database", "store", "primary", "linked", "shop-db-1"])(
  "the name %s leads to the service",
  async (name) => {
    await expect.poll(() => web.fetch(name)).toBe(`shop.db on m2 to ${web.address}`);
  },
);

test("the labels for Traefik give an address at which its network reaches the service", async () => {
  const labels = {
    "traefik.http.routers.site.rule": "Host(`site.test`)",
    "traefik.http.services.site.loadbalancer.server.port": "80",
  };
  await one.run("edge", { services: { proxy: server(one), site: server(two, { labels }) } });
  const configuration = JSON.stringify(await one.get("/v1/traefik"));
  const [, address = ""] = /"url":"http:\/\/(.+?)"/.exec(configuration) ?? [];
  const proxy = await machines.container("edge.proxy");
  await expect.poll(() => proxy.fetch(address)).toBe(`edge.site on m2 to ${proxy.address}`);
  await one.sh("orch down edge");
});

test("services without a common network do not meet, and an internal one has no way out", async () => {
  const echo = await machines.container("shop.echo");
  expect(await echo.lookup("db")).toEqual([]);
  await expect(echo.fetch(db.address)).rejects.toThrow(NO_ANSWER);
  expect(await web.fetch(client.host)).toContain(`to ${one.host}`);
  await expect(db.fetch(client.host)).rejects.toThrow(NO_ANSWER);
});

test("a neighbour of the machine cannot route packets to a container", async () => {
  await client.sh(`ip route add ${web.address} via ${one.host}`);
  await expect(client.fetch(web.address)).rejects.toThrow(/timed out|connect/);
});

function udp(host: string, port: number): string {
  return `echo hello | socat - UDP:${host}:${port}`;
}

test("UDP reaches a service and a published port with the caller's address", async () => {
  await expect.poll(() => web.sh(udp("echo", 53))).toBe(web.address);
  for (const { host } of [one, two])
    await expect.poll(() => client.sh(udp(host, 5300))).toBe(client.host);
});

test.for([one, two])("$name answers published ports over IPv6, and to itself", async (machine) => {
  // The task is on m1, and never sees an outside client in a subnet of containers.
  await expect.poll(() => client.fetch(`[${machine.host6}]:8080`)).toMatch(/^shop.web .* to 240\./);
  for (const host of ["127.0.0.1", "[::1]", machine.host])
    expect(await machine.fetch(`${host}:8080`)).toContain("shop.web");
  expect(await web.fetch(`${machine.host}:8080`)).toContain("shop.web");
  await expect.poll(() => client.sh(udp(`[${machine.host6}]`, 5300))).toMatch(/^240\./);
  await expect.poll(() => machine.sh(udp("127.0.0.1", 5300))).toMatch(/^10\./);
});

test("large answers fit through the tunnel", async () => {
  await web.sh("head -c 1000000 /dev/zero >/www/large");
  await expect.poll(async () => (await db.fetch("web/large")).length).toBe(1_000_000);
  for (const host of [two.host, `[${two.host6}]`])
    await expect
      .poll(async () => (await client.fetch(`${host}:8080/large`)).length)
      .toBe(1_000_000);
});

test("`mode: host` and `host_ip` publish a port only where they say", async () => {
  const ports = [{ target: 80, published: 8081, mode: "host" }, "127.0.0.1:8082:80"];
  await one.run("local", { services: { web: server(two, { ports }) } });
  await expect
    .poll(() => client.fetch(`${two.host}:8081`))
    .toBe(`local.web on m2 to ${client.host}`);
  expect(await two.fetch("127.0.0.1:8082")).toContain("local.web");
  for (const url of [`${one.host}:8081`, `${two.host}:8082`])
    await expect(client.fetch(url)).rejects.toThrow(NO_ANSWER);
});

test("a client of a port on an IPv6 address comes from outside the task's subnet", async () => {
  await one.run("mail", { services: { smtp: server(two, { ports: ["[::]:8025:80"] }) } });
  await expect.poll(() => client.fetch(`[${two.host6}]:8025`)).toMatch(/^mail.smtp .* to 240\./);
});

function answeringNodes(host: string): Promise<string> {
  return client.sh(`curl -sS -m 3 '${host}:8083/?[1-20]' 2>&1 | cut -d' ' -f3 | sort -u`);
}

test("a published port prefers the local task, and only healthy tasks get connections", async () => {
  const healthcheck = { test: "test ! -e /tmp/ill", interval: "1s", retries: 1 };
  await one.run("pair", {
    services: { web: serverOnEach(2, 9000, { ports: ["8083:80"], healthcheck }), app: server(two) },
  });
  const pair = await machines.containers("pair.web", 2);
  for (const { host, name } of [one, two]) await expect.poll(() => answeringNodes(host)).toBe(name);
  const spread = "for n in $(seq 20); do wget -qO- web; done | cut -d' ' -f3 | sort -u";
  const app = await machines.container("pair.app");
  await expect.poll(() => app.sh(spread)).toBe("m1\nm2");
  await pair[1]?.sh("touch /tmp/ill");
  await expect.poll(() => pair[0]?.lookup("tasks.web")).toEqual([pair[0]?.address]);
  await expect.poll(() => answeringNodes(two.host)).toBe("m1");
  await expect.poll(() => app.sh(spread)).toBe("m1");
  await one.sh("orch stop pair --yes");
});

test("another job joins an external network, and dnsrr gives the addresses of its tasks", async () => {
  const deploy = { ...on(two), replicas: 2, endpoint_mode: "dnsrr" };
  await one.run("guest", {
    services: { cache: server(two, { deploy }) },
    networks: { default: { name: "shop_default", external: true } },
  });
  const caches = await machines.containers("guest.cache", 2);
  const addresses = caches.map(({ address }) => address).toSorted();
  await expect.poll(() => web.lookup("cache.guest")).toEqual(addresses);
  expect(await web.fetch("cache")).toContain("guest.cache");
  expect(await caches[0]?.fetch("shop_web")).toContain("shop.web");
  expect(await caches[0]?.lookup("db.shop")).toEqual([]);
});

test("a fixed address is kept on a bridge, and refused with `driver: overlay`", async () => {
  const ipam = { config: [{ subnet: "172.29.0.0/24" }] };
  const services = {
    db: server(two, { networks: { default: { ipv4_address: "172.29.0.9" } } }),
    web: server(null),
  };
  const spread = { services, networks: { default: { ipam, driver: "overlay" } } };
  await expect(one.put("fixed", spread)).rejects.toThrow(/overlay/);
  await one.run("fixed", { services, networks: { default: { ipam } } });
  const caller = await machines.container("fixed.web");
  for (const host of ["172.29.0.9", "db"])
    await expect.poll(() => caller.fetch(host)).toContain("fixed.db");
});

test("a change of a network that the engine already has gets a warning", async () => {
  const ipam = { config: [{ subnet: "172.28.0.0/24" }] };
  const services = { db: server(two) };
  await one.put("changed", { services, networks: { default: { ipam } } });
  const file = JSON.stringify({ services, networks: { default: { ipam, internal: true } } });
  const output = await one.sh("orch run --no-wait --name changed - 2>&1", file);
  expect(output).toContain("the change of internal has no effect");
});

/** A command that serves the page only at these names, on the ports from 80 on. */
function listeningOn(...names: readonly string[]): readonly string[] {
  const relays = names.map(
    (name, i) => `socat TCP4-LISTEN:${80 + i},bind=${name},fork TCP4:127.0.0.1:8000 &`,
  );
  return ["sh", "-c", `${relays.join(" ")} exec httpd -f -p 127.0.0.1:8000 -h /www`];
}

test("replicas listen on each name of their service, and others reach all of them", async () => {
  await one.run("bound", {
    services: {
      own: serverOnEach(2, 9001, {
        command: listeningOn("own", "nick", "own.bound", "bound_own"),
        networks: { default: { aliases: ["nick"] } },
      }),
      single: server(two, { command: listeningOn("box"), container_name: "box" }),
    },
  });
  const single = await machines.container("bound.single");
  for (const port of [80, 81, 82, 83]) {
    const spread = `for n in $(seq 20); do wget -qO- own:${port}; done | cut -d' ' -f3 | sort -u`;
    await expect.poll(() => single.sh(spread)).toBe("m1\nm2");
  }
  const replicas = await machines.containers("bound.own", 2);
  const addresses = replicas.map(({ address }) => address).toSorted();
  await expect.poll(() => replicas[0]?.lookup("own")).toEqual(addresses);
  expect(await replicas[0]?.fetch("box")).toContain("bound.single");
});

test("a healthy task calls a starting one by each of its names", async () => {
  const healthcheck = { test: "false", interval: "1s", start_period: "5m" };
  await one.put("back", {
    services: { member: server(two, { healthcheck }) },
    networks: { default: { name: "shop_default", external: true } },
  });
  for (const name of ["member", "tasks.member", "1.member", "back-member-1"])
    await expect.poll(() => web.fetch(name), { timeout: 60_000 }).toContain("back.member");
});

test("a stopping app reaches its database, which has the same address when it returns", async () => {
  const script = "trap 'sleep 2; wget -qO- db; exit' TERM; echo up; while :; do sleep 0.2; done";
  const app = { command: ["sh", "-c", script], stop_signal: "SIGTERM", depends_on: ["db"] };
  const file = { services: { db: server(two), app: server(one, app) } };
  await one.run("last", file);
  const before = await (await machines.container("last.app")).lookup("db");
  await one.sh("orch stop last --yes");
  await expect.poll(() => one.sh("orch logs last.app")).toContain("last.db on m2");
  await one.sh("orch job rm last");
  await expect.poll(() => one.put("last", file).then(() => "accepted")).toBe("accepted");
  expect(await (await machines.container("last.app")).lookup("db")).toEqual(before);
});

test("a sidecar has the network of its service, and a process gets variables", async () => {
  const command = 'until curl -sf -m 3 "$$DB_HOST:$$DB_PORT"; do sleep 0.2; done; exec sleep 600';
  await one.run("mixed", {
    services: {
      db: server(two, { expose: ["80"] }),
      app: server(one),
      side: server(null, {
        network_mode: "service:app",
        command: "httpd -f -p 0.0.0.0:81 -h /www",
      }),
      script: { command: ["sh", "-c", command], deploy: on(one) },
    },
  });
  const [side, store] = [
    await machines.container("mixed.side"),
    await machines.container("mixed.db"),
  ];
  const { address } = await machines.container("mixed.app");
  await expect.poll(() => side.fetch("db")).toBe(`mixed.db on m2 to ${address}`);
  await expect.poll(() => store.fetch("app:81")).toContain("mixed.side");
  await expect.poll(() => one.sh("orch logs mixed.script")).toContain("mixed.db on m2");
});

test("slow requests to a published port outlast an update and a restart of orch", async () => {
  // The server answers 3 s after /tmp/go appears. Its stop signal is SIGKILL.
  const script = "echo >>/tmp/asked; until [ -e /tmp/go ]; do sleep 0.1; done; sleep 3; echo; cat";
  const file = (version: string): object => ({
    services: {
      web: server(two, {
        ports: ["8085:80"],
        environment: { version },
        stop_grace_period: "60s",
        deploy: { ...on(two), update_config: { monitor: "1s" } },
      }),
    },
  });
  await one.run("slow", file("1"));
  const old = await machines.container("slow.web");
  await old.sh(`cd /www/cgi-bin; printf '#!/bin/sh\\n%s' '${script}' >slow; chmod +x slow`);
  await two.daemon("idle", `socat -u TCP:${two.host}:8085 -`);
  const hosts = [one.host, two.host, `[${one.host6}]`];
  const answers = Promise.all(
    hosts.map((host) => client.attempt(`curl -gsS -m 60 -d order ${host}:8085/cgi-bin/slow`)),
  );
  await expect.poll(() => old.sh("cat /tmp/asked | wc -l")).toBe("3");
  const states = async (): Promise<readonly string[]> =>
    (await one.get<TaskView[]>("/v1/tasks?job=slow")).map(({ state }) => state);
  await one.put("slow", file("2"));
  await expect.poll(states).toContain("stopping");
  await two.end("node", "USR2");
  await two.startNode("start");
  await old.sh("touch /tmp/go");
  expect(await answers).toEqual(hosts.map(() => ({ code: 0, stdout: "order", stderr: "" })));
  // The idle connection does not hold the task until the limit.
  await expect.poll(() => two.sh(`docker ps -qf id=${old.id}`), { timeout: 20_000 }).toBe("");
  await one.sh("orch stop slow --yes");
});

test("nothing between the nodes is cleartext", async () => {
  await one.daemon("wire", "tcpdump -lnA --immediate-mode -Z root -i eth0");
  await expect.poll(() => one.log("wire")).toContain("listening on");
  await web.fetch("db/?private-words");
  await client.fetch(`${two.host}:8080/?private-words`);
  // This request shows that the capture can see cleartext.
  await client.fetch(`${one.host}:8080/?public-words`);
  await expect.poll(() => one.log("wire")).toContain("public-words");
  await one.end("wire", "KILL");
  expect(one.log("wire")).not.toContain("private-words");
});

function publish(port: number): Promise<void> {
  return one.put("thief", { services: { web: server(one, { ports: [`${port}:80`] }) } });
}

test("a port of another job, or of a program on any node, is refused", async () => {
  await two.daemon("site", `busybox httpd -f -p 0.0.0.0:22 -h ${client.folder}/image/www`);
  await expect.poll(() => client.fetch(`${two.host}:22`)).toContain(client.host);
  await expect(publish(8080)).rejects.toThrow(/shop/);
  await expect(publish(22)).rejects.toThrow(/(?=.*m2)(?=.*22)(?=.*busybox)/);
});

test("1,000 services have their own addresses, and refuse at once without a task", async () => {
  await one.put("many", idleServices(1_000, "shop_default"));
  await expect.poll(() => web.lookup("s1000")).toHaveLength(1);
  const script =
    "for n in $(seq 1000); do nslookup -type=a s$n; done | grep '^Address: ' | sort -u | wc -l";
  expect(await web.sh(script)).toBe("1000");
  await expect(web.fetch("s1000")).rejects.toThrow(/refused/);
  expect(await web.fetch("db")).toContain("shop.db");
});

test("tasks get the DNS settings of their engine, also after its restart", async () => {
  const nameServer = client.host.replace(/\d+$/, "53");
  const script = `
    import { createSocket } from "node:dgram";
    import { readQuery, writeAnswer } from "${import.meta.dirname}/../../node/features/overlay/agent/dns-message.ts";
    const socket = createSocket("udp4").bind(53, "${nameServer}");
    socket.on("message", (bytes, { port, address }) => {
      const query = readQuery(bytes, false);
      const isKnown = query.question.name === "wiki.corp.test";
      const records = isKnown ? [{ ...query.question, type: "A", data: "${client.host}" }] : [];
      socket.send(writeAnswer(query, isKnown ? 0 : 3, records), port, address);
    });`;
  await client.sh(`ip address add ${nameServer}/24 dev eth0; cat >names.mjs`, script);
  await client.daemon("names", "node names.mjs");
  const pools = [{ base: "172.27.0.0/16", size: 24 }];
  await two.sh(
    "cat >etc/daemon.json",
    JSON.stringify({ "dns-opts": ["ndots:2"], "default-address-pools": pools }),
  );
  await two.end("engine", "TERM");
  await two.startEngine(`--dns ${nameServer} --dns-search corp.test`);
  await one.run("corp", { services: { app: server(two) } });
  const app = await machines.container("corp.app");
  expect(await app.sh("tail -n 2 /etc/resolv.conf")).toBe("search corp.test\noptions ndots:2");
  expect(await app.lookup("wiki.corp.test")).toEqual([client.host]);
  expect(await app.fetch("wiki")).toContain(`to ${two.host}`);
  expect(two.log("node")).toContain("setting default-address-pools does not apply");
  expect(two.log("node")).not.toContain("DNS settings");
});

test("ports obey ufw, and the commands say which are closed", { timeout: 180_000 }, async () => {
  const sh = await machineFirewalls(two);
  onTestFinished(async () => {
    await sh("ufw disable");
  });
  await sh("ufw allow 7400; ufw --force enable");
  await expect
    .poll(() => one.sh("orch network ports"), { timeout: 30_000 })
    .toMatch(/m2 +8080\/tcp +shop.web +nobody/);
  const ports = ["8090:80", { target: 80, published: 8091, mode: "host" }];
  const file = JSON.stringify({ services: { web: server(two, { ports }) } });
  const output = await one.sh("orch run --name walled - 2>&1", file);
  // The host port is named too if the task has its node by then.
  expect(output).toMatch(/On m2, run `ufw allow 8090(?::8091)?\/tcp/);
  await expect.poll(() => client.fetch(`${one.host}:8090`)).toContain("walled.web");
  for (const port of [8090, 8091])
    await expect(client.fetch(`${two.host}:${port}`)).rejects.toThrow(/timed out/);
  const { stdout } = await one.attempt("orch status");
  await sh(/`(ufw allow 8090.*?)`/s.exec(stdout.replaceAll(/\s+/g, " "))?.[1] ?? "false");
  for (const port of [8090, 8091])
    await expect
      .poll(() => client.fetch(`${two.host}:${port}`), { timeout: 30_000 })
      .toBe(`walled.web on m2 to ${client.host}`);
  const outside = { web: server(two, { ports: ["8094:80"], network_mode: "bridge" }) };
  await one.run("outside", { services: outside });
  await expect.poll(() => two.fetch("127.0.0.1:8094")).toContain("outside.web");
  await expect(client.fetch(`${two.host}:8094`)).rejects.toThrow(/timed out/);
  await sh("ufw allow 8094/tcp");
  await expect
    .poll(() => client.fetch(`${two.host}:8094`), { timeout: 30_000 })
    .toContain("outside.web");
  await two.daemon("other", `node -e 'net.createServer().listen(8095)'`);
  await expect
    .poll(() => one.sh("orch network ports"), { timeout: 30_000 })
    .toMatch(/m2 +8095\/tcp +program: .+ nobody/);
  expect(await one.sh("orch network filter walled 2>&1")).toContain("No port of walled");
});

test("the engine's default address applies to its own bridge", { timeout: 180_000 }, async () => {
  await two.end("engine", "TERM");
  await two.startEngine("--ip 127.0.0.1");
  const ports = ["8092:80", "0.0.0.0:8093:80"];
  const file = { services: { web: server(two, { ports, network_mode: "bridge" }) } };
  // Only a plan shows that the manager has learned the setting.
  const plan = async (): Promise<string> =>
    (await one.attempt("orch plan --json --name bridged -", JSON.stringify(file))).stdout;
  await expect.poll(plan, { timeout: 60_000 }).toContain("127.0.0.1");
  await one.run("bridged", file);
  await expect.poll(() => client.fetch(`${two.host}:8093`)).toContain("bridged.web");
  expect(await two.fetch("127.0.0.1:8092")).toContain("bridged.web");
  await expect(client.fetch(`${two.host}:8092`)).rejects.toThrow(NO_ANSWER);
});
