import { IMAGE, server } from "../../test/fixtures/machine-image.ts";
import type { Machine } from "../../test/fixtures/machine.ts";
import { Container, type Machines } from "../../test/fixtures/machines.ts";
import { Traffic } from "../../test/fixtures/traffic.ts";
import { need } from "../../test/needs/need.ts";
import { NGINX } from "./image.ts";
import { heading, row, spread } from "./table.ts";

const CONNECTIONS = 16;
const LOOKUPS = 1_000;
/** Rows reach the same server from the same ports, so its closed sockets delay later rows. */
export const NO_TIME_WAIT = "net.ipv4.tcp_max_tw_buckets=0";
/** Otherwise the connections of earlier rows would fill the tables. */
export const FORGET_CLOSED = "conntrack -D -p tcp --state TIME_WAIT >/dev/null || true";

/** Runs a caller and a web server on the first machine, and a web server on the second. */
async function deploy(machines: Machines): Promise<Record<"caller" | "near" | "far", Container>> {
  const [one, two] = [machines.at(1), machines.at(2)];
  const ports = ["8080:80", { target: 80, published: 8081, mode: "host" }];
  await one.put("speed", {
    services: {
      caller: server(one),
      near: server(one, { command: NGINX, sysctls: [NO_TIME_WAIT] }),
      far: server(two, { command: NGINX, ports, sysctls: [NO_TIME_WAIT] }),
    },
  });
  return {
    caller: await machines.container("speed.caller"),
    near: await machines.container("speed.near"),
    far: await machines.container("speed.far"),
  };
}

/** Runs a program of the machine in the network of `from`. */
function runAt(from: Machine | Container, command: string): Promise<string> {
  return from instanceof Container
    ? from.machine.sh(`${from.inNetwork} ${command}`)
    : from.sh(command);
}

export async function measureRequests(machines: Machines, seconds: number): Promise<void> {
  need("wrk");
  const { caller, near, far } = await deploy(machines);
  const { client } = machines;
  const paths = [
    ["same node: task address", caller, near.address],
    ["same node: service address", caller, (await caller.lookup("near")).join()],
    ["other node: task address", caller, far.address],
    ["other node: service address", caller, (await caller.lookup("far")).join()],
    ["from outside: mode: host", client, `${far.machine.host}:8081`],
    ["from outside: published port, local task", client, `${far.machine.host}:8080`],
    ["from outside: published port, task on another node", client, `${near.machine.host}:8080`],
  ] as const;
  for (const [, from, host] of paths)
    await runAt(from, `curl -sSf -m 3 --retry 30 --retry-delay 1 --retry-all-errors ${host}`);
  for (const mode of ["keep-alive", "close"]) {
    heading(
      `${CONNECTIONS} clients of nginx, Connection: ${mode}`,
      "requests/s",
      "p50",
      "p99",
      "errors",
    );
    for (const [label, from, host] of paths) {
      for (const machine of machines.all) await machine.sh(FORGET_CLOSED);
      const flags = `-t1 -c${CONNECTIONS} -d${seconds} --latency -H 'Connection: ${mode}'`;
      const report = await runAt(from, `wrk ${flags} http://${host}/`);
      const find = (pattern: RegExp): string => pattern.exec(report)?.[1] ?? "";
      const errors = `${find(/Socket errors:(.*)/)}${find(/responses:(.*)/)}`.match(/\d+/g) ?? [
        "0",
      ];
      const sum = errors.reduce((total, each) => total + Number(each), 0);
      row(label, find(/Requests\/sec:\s+(\d+)/), find(/ 50%\s+(\S+)/), find(/ 99%\s+(\S+)/), sum);
    }
  }
}

export async function measureLookups(machines: Machines): Promise<void> {
  const { caller } = await deploy(machines);
  await machines.at(4).sh(`docker network create plain
    docker run -d --network plain --name far ${IMAGE} sleep 3600`);
  const plain = await Container.of(machines.at(4), "-f name=^far$");
  heading(`${LOOKUPS} lookups, with the client's own work`, "p50 ms", "p99 ms", "failed");
  for (const [label, from] of [
    ["orch", caller],
    ["Docker's own name server", plain],
  ] as const) {
    const targets = [`dns://${await from.nameServer()}/far`];
    const traffic = new Traffic(from, { targets, everyMs: 2, timeoutMs: 1_000 });
    // The first lookups only warm up the programs.
    await traffic.next(LOOKUPS * 1.5);
    const failed = await traffic.stop();
    row(
      label,
      ...spread(traffic.samples.slice(-LOOKUPS).map(({ tookMs }) => tookMs)),
      failed.length,
    );
  }
}

export async function measureThroughput(machines: Machines, seconds: number): Promise<void> {
  need("iperf3");
  const { caller, near, far } = await deploy(machines);
  heading("One TCP connection", "Mbit/s");
  for (const [label, from, to, address] of [
    ["between machines, without the tunnel", near.machine, far.machine, far.machine.host],
    ["between containers of one node", caller, near, near.address],
    ["between containers, through the tunnel", caller, far, far.address],
  ] as const) {
    await runAt(to, "iperf3 --server --one-off --daemon");
    await runAt(to, "sh -c 'until ss -lnt | grep -q :5201; do sleep 0.05; done'");
    const report = await runAt(from, `iperf3 -c ${address} -t ${seconds} -f m`);
    row(label, /([\d.]+) Mbits\/sec\s+receiver/.exec(report)?.[1] ?? report);
  }
}
