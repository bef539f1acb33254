import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { Pool } from "undici";
import { present } from "../../lib/assert.ts";
import type { ConfigContentView } from "../../contract/configs.ts";
import type { LocalView } from "../../contract/local.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { LOG_BOUNDS } from "../../node/core/timing.ts";
import { ownHost } from "../fixtures/loopback.ts";
import type { Machine } from "../fixtures/machine.ts";
import { IMAGE, server } from "../fixtures/machine-image.ts";
import { Machines } from "../fixtures/machines.ts";
import { patient, RealCluster, type RealNode, sleepers } from "../fixtures/real-cluster.ts";

// Covers: consensus/ node/ node/core/ node/storage/ node/machine/settings/ state/snapshot/
// Covers: state/tables/ state/collections/ runtime/worker/first-start

/**
 * Nodes restart: at other addresses, after the log was compacted, and all at once. Engines and
 * machines restart too.
 */

let cluster: RealCluster;

beforeAll(async () => {
  cluster = await RealCluster.start({ nodes: 3 });
});

afterAll(async () => {
  await cluster.stop();
});

/** Kills all nodes at once, and gives each of them another address and port of this machine. */
async function moveAll(nodes: readonly RealNode[], port: number): Promise<string[]> {
  await Promise.all(nodes.map((node) => node.end("SIGKILL")));
  return nodes.map((node) => {
    const listen = `${ownHost()}:${port}`;
    node.moveTo(listen);
    return listen;
  });
}

test("nodes that all restart at new addresses find each other, and no acknowledged write is lost", async () => {
  const { nodes } = cluster;
  const before = await cluster.manager();
  expect((await cluster.put(before, "kept", sleepers(2))).status).toBe(200);
  const indexBefore = (await before.get<LocalView>("/debug/raft")).commitIndex;
  for (const port of [7410, 7420]) {
    const listens = await moveAll(nodes, port);
    await Promise.all(nodes.map((node) => node.restart()));
    const manager = await cluster.manager();
    await cluster.settled("kept", 2);
    const view = await manager.get<LocalView>("/debug/raft");
    expect(view.commitIndex).toBeGreaterThanOrEqual(indexBefore);
    // The members' records have the new addresses, so that no node has to search.
    await vi.waitFor(async () => {
      const records = await manager.get<NodeView[]>("/v1/nodes");
      const now = records.map(({ name, addresses }) => `${name} ${addresses.join()}`).toSorted();
      expect(now).toEqual(listens.map((at, n) => `n${n + 1} /ip4/${at.replace(":", "/tcp/")}`));
    }, patient);
  }
  expect((await cluster.put(await cluster.manager(), "new", sleepers(1))).status).toBe(200);
});

/** Writes `count` versions of configs through this node, many at a time. */
async function write(node: RealNode, count: number): Promise<void> {
  const pool = new Pool("http://localhost", { connections: 32, socketPath: node.socketPath });
  let left = count;
  const client = async (name: string): Promise<void> => {
    while (left > 0) {
      left -= 1;
      const { statusCode, body } = await pool.request({
        method: "PUT",
        path: `/v1/configs/${name}`,
        headers: { "content-type": "application/octet-stream" },
        body: `${left}`,
      });
      const text = await body.text();
      if (statusCode !== 200) throw new Error(`${statusCode}: ${text}`);
    }
  };
  await Promise.all(Array.from({ length: 32 }, (_, i) => client(`c${i}`)));
  await pool.destroy();
}

async function alike(nodes: readonly RealNode[]): Promise<LocalView[]> {
  return vi.waitFor(async () => {
    const views = await Promise.all(nodes.map((node) => node.get<LocalView>("/debug/raft")));
    expect(new Set(views.map(({ appliedIndex }) => appliedIndex)).size).toBe(1);
    expect(new Set(views.map(({ stateHash }) => stateHash)).size).toBe(1);
    return views;
  }, patient);
}

test("a voter that was away starts from a snapshot, and so do all nodes after a power failure", async () => {
  const { nodes } = cluster;
  const manager = await cluster.manager();
  const away = present(
    nodes.find((node) => node !== manager),
    "three nodes run",
  );
  await away.end("SIGKILL");
  await write(manager, LOG_BOUNDS.snapshotEntries + 500);
  const { log, lastIndex } = await vi.waitFor(async () => {
    const view = await manager.get<LocalView>("/debug/raft");
    expect(view.log.snapshotIndex).toBeGreaterThanOrEqual(LOG_BOUNDS.snapshotEntries);
    return view;
  }, patient);
  expect(log.baseIndex).toBe(log.snapshotIndex - LOG_BOUNDS.keepEntries);
  expect(log.entries).toBe(lastIndex - log.baseIndex);

  await away.restart();
  const caughtUp = present((await alike([manager, away]))[1], "two views");
  expect(caughtUp.log).toMatchObject({ snapshotIndex: log.snapshotIndex });
  expect(await away.metrics()).toMatchObject({ orch_snapshots_fetched_total: 1 });

  for (const node of nodes) await node.end("SIGKILL");
  for (const node of nodes) node.spawn("start");
  for (const node of nodes) await node.ready();
  await alike(nodes);
  await write(away, 50);
  const config = await manager.get<ConfigContentView>("/v1/configs/c0");
  expect(config.version).toBeGreaterThan(LOG_BOUNDS.snapshotEntries / 64);
  await alike(nodes);
}, 120_000);

/**
 * A program that exits with 0 when it gets the signal, as nginx and redis do, or when the file
 * NAME.done appears. It adds a line to NAME.runs at each start.
 */
function polite(folder: string, name: string, signal = "TERM"): string[] {
  const wait = `until [ -e ${folder}/${name}.done ]; do sleep 0.2; done`;
  return ["sh", "-c", `trap 'exit 0' ${signal}; echo >>${folder}/${name}.runs; ${wait}`];
}

function politeJob(folder: string): object {
  const service = (name: string, keys: object = {}): object => ({
    image: IMAGE,
    pull_policy: "never",
    network_mode: "none",
    volumes: [`${folder}:${folder}`],
    command: polite(folder, name),
    ...keys,
  });
  // A restart that counted as a failure would come far too late for this drill.
  const policy = { restart_policy: { condition: "on-failure", delay: "1h" } };
  const batch = { mode: "replicated-job" };
  const services = {
    web: service("web", { command: polite(folder, "web", "QUIT"), stop_signal: "SIGQUIT" }),
    cache: service("cache", { deploy: policy }),
    never: service("never", { restart: "no" }),
    work: service("work", { deploy: { ...batch, ...policy } }),
    strict: service("strict", { deploy: batch, "x-orch": { retries: 0 } }),
    quick: service("quick", { deploy: batch }),
    process: { command: polite(folder, "process"), deploy: policy },
  };
  return { services };
}

/** Signals the first process of each container and the group of each process, as systemd does. */
const SIGNAL_ALL = `
  docker inspect -f 'kill -s {{or .Config.StopSignal "TERM"}} {{.State.Pid}}' $(docker ps -q) |
    sed s/SIG// | sh
  for run in $(find orch -name run -type f); do kill -s TERM -- -$(sed -n 2p $run); done
  until [ -z "$(docker ps -q)" ] && find orch -name exit | grep .; do sleep 0.1; done`;

interface Outage {
  readonly name: string;
  /** `finish` lets the batch service `quick` finish its work. */
  readonly happen: (machine: Machine, finish: () => Promise<void>) => Promise<void>;
  readonly endsProcesses?: true;
}

async function reboot(machine: Machine): Promise<void> {
  await machine.powerOff();
  await machine.boot();
}

const OUTAGES: readonly Outage[] = [
  {
    name: "a restart of the engine",
    async happen(machine, finish) {
      await finish();
      await machine.end("engine", "TERM");
      await machine.startEngine();
    },
  },
  {
    name: "a killed engine",
    async happen(machine, finish) {
      await finish();
      await machine.end("engine", "KILL");
      await machine.startEngine();
    },
  },
  {
    name: "a restart of the engine while the node is down",
    async happen(machine, finish) {
      await machine.end("node", "KILL");
      await finish();
      await machine.end("engine", "TERM");
      await machine.startEngine();
      await machine.startNode("start");
    },
  },
  {
    name: "a reboot that stops the node first",
    endsProcesses: true,
    async happen(machine, finish) {
      await machine.end("node", "TERM");
      await finish();
      await machine.end("engine", "TERM");
      await reboot(machine);
    },
  },
  {
    name: "a reboot of which there is no record",
    endsProcesses: true,
    async happen(machine, finish) {
      await finish();
      await machine.sh("until orch ps -a | grep 'quick.*complete'; do sleep 0.1; done");
      await machine.end("node", "TERM");
      await machine.end("engine", "TERM");
      await machine.sh("rm orch/runtime/engine-events");
      await reboot(machine);
    },
  },
  {
    name: "a shutdown in which systemd signals the tasks",
    endsProcesses: true,
    async happen(machine, finish) {
      await machine.end("node", "TERM");
      await finish();
      await machine.sh(`mkdir -p /run/systemd/system; ${SIGNAL_ALL}`);
      await machine.end("engine", "TERM");
      await reboot(machine);
    },
  },
  {
    name: "a loss of power",
    endsProcesses: true,
    async happen(machine, finish) {
      await finish();
      await reboot(machine);
    },
  },
];

describe("a task that its engine or machine stops has not completed", () => {
  let machines: Machines | undefined;

  beforeAll(async () => {
    machines = new Machines(1);
    // The machine has no systemd. This stand-in is asked once /run/systemd/system exists.
    const programs = join(machines.client.folder, "programs");
    mkdirSync(programs);
    writeFileSync(join(programs, "systemctl"), "#!/bin/sh\necho stopping\n", { mode: 0o755 });
    vi.stubEnv("PATH", `${programs}:${process.env["PATH"]}`);
    await machines.start();
    await machines.form(1);
  }, 180_000);

  afterAll(async () => {
    vi.unstubAllEnvs();
    await machines?.stop();
  });

  test.for(OUTAGES)("$name", { timeout: 240_000 }, async ({ happen, endsProcesses }) => {
    const machine = present(machines, "the machines run").at(1);
    const folder = await machine.sh("mktemp -d $HOME/runs-XXXX");
    const slowly = { timeout: 90_000, interval: 250 };
    const look = async (): Promise<Record<string, string>> => {
      const tasks = await machine.get<TaskView[]>("/v1/tasks?job=shop&all=true");
      return Object.fromEntries(
        tasks.map(({ service, state, pause }) => {
          const runs = readFileSync(join(folder, `${service}.runs`)).length;
          return [service, `${pause ?? state} ${runs}`];
        }),
      );
    };
    onTestFinished(async () => {
      await machine.sh("orch job rm --force shop; orch job rm --force db");
    }, 120_000);
    const db = server(null, {
      init: true,
      network_mode: "none",
      volumes: [`${folder}:/data`],
      healthcheck: { test: "false" },
    });
    await machine.put("db", { services: { db } });
    await expect.poll(() => machine.sh("orch ps db"), slowly).toContain("has not passed yet");
    await machine.put("shop", politeJob(folder));
    await vi.waitFor(async () => {
      expect(Object.values(await look())).toEqual(Array.from({ length: 7 }, () => "running 1"));
    }, slowly);

    await happen(machine, async () => {
      const quick = "docker ps -q -f label=orch.service=quick";
      await machine.sh(`id=$(${quick}); touch ${folder}/quick.done; docker wait $id
        until grep -q "$id" orch/runtime/engine-events; do sleep 0.1; done`);
    });

    await vi.waitFor(async () => {
      expect(await look()).toEqual({
        web: "running 2",
        cache: "running 2",
        never: "failed 1",
        work: "running 2",
        strict: "failed 1",
        quick: "complete 1",
        process: endsProcesses ? "running 2" : "running 1",
      });
    }, slowly);
    const status = () => machine.sh("orch status || true");
    await expect.poll(status, slowly).toContain("The data of db.db may be incomplete");
  });

  test("`orch run` names an import that has failed by itself", { timeout: 120_000 }, async () => {
    const db = server(null, {
      network_mode: "none",
      volumes: ["/data"],
      command: ["sh", "-c", "mkdir /data/rows && exit 3; exec sleep 600"],
    });
    const output = await present(machines, "the machines run")
      .at(1)
      .sh("orch run --name half - 2>&1", JSON.stringify({ services: { db } }));
    expect(output).toMatch(/half.db runs, but an earlier start may not have finished.*code 3/s);
  });
});
