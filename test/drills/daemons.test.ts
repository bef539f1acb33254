import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { beforeAll, expect, test, vi } from "vitest";
import type { Machine } from "../fixtures/machine.ts";
import { on, server } from "../fixtures/machine-image.ts";
import type { Container } from "../fixtures/machines.ts";
import { releaseFolder } from "../fixtures/releases.ts";
import type { Tally } from "../fixtures/steady-client.ts";
import { testMachines } from "../fixtures/test-machines.ts";

// Covers: runtime/daemon/ runtime/lease-watchdog/ node/features/overlay/agent/
// Covers: node/api/docker/relay/

/* A node changes its build under load. The tests build on each other. */

const CHECKOUT = join(import.meta.dirname, "../..");
const CLIENT = `node ${CHECKOUT}/test/fixtures/steady-client.ts`;
const SOCKET = "/var/run/docker.sock";
const PATIENCE = { timeout: 90_000, interval: 200 };
const machines = testMachines(2);
const [one, two] = [machines.at(1), machines.at(2)];
let released: string;
let caller: Container;

/** Starts the node of a build, or makes it a member with `words`. */
async function start(machine: Machine, folder: string, words = "start"): Promise<void> {
  await machine.daemon("node", `${folder}/bin/orch node ${words}`);
  const view = (): Promise<unknown> => machine.get("/debug/raft").catch(() => null);
  await vi.waitFor(async () => expect(await view()).toMatchObject({ ready: true }), PATIENCE);
}

/** A copy of this checkout that counts as another build. */
async function build(name: string): Promise<string> {
  const folder = join(two.folder, name);
  await two.sh(`mkdir ${folder}; cd ${CHECKOUT}
    cp -r bin cli compose conditions consensus contract io lib node runtime scheduler state web package*.json ${folder}
    ln -s ${CHECKOUT}/node_modules ${folder}/
    echo // ${name} >>${folder}/runtime/installation.ts`);
  return folder;
}

/** The folders of the builds whose agent, relay and watchdog run on the second machine. */
async function daemons(): Promise<readonly string[]> {
  const list = await two.sh("ps -eww -o args");
  const files = ["node/[a-z/]*agent", "node/[a-z/-]*relay", "runtime/lease-watchdog"];
  return files.map((file) => list.match(new RegExp(`\\S+(?=/${file}/main)`, "g"))?.join() ?? "");
}

async function load(machine: Machine, command: string): Promise<() => Promise<Tally[]>> {
  const child = machine.spawn(command, 300);
  await once(child.stdout, "data");
  const output = text(child.stdout);
  return async () => {
    child.stdin.end();
    return JSON.parse(await output);
  };
}

/** Restarts the second node with another build. No request may fail, and no container restart. */
async function changeTo(folder: string, settled: () => Promise<void>): Promise<void> {
  const containers = "docker inspect -f '{{.Id}} {{.State.Pid}}' $(docker ps -q)";
  const before = await two.sh(containers);
  const lookups = `dns://${await caller.nameServer()}/web`;
  const [web = ""] = await caller.lookup("web");
  const mounted = `/proc/${caller.pid}/root${SOCKET}`;
  const ends = await Promise.all([
    load(two, `${caller.inNetwork} ${CLIENT} ${lookups} ${lookups} http://${web}/`),
    load(two, `${CLIENT} http://127.0.0.1:8080/`),
    load(machines.client, `${CLIENT} http://${two.host}:8080/ 'http://[${two.host6}]:8080/'`),
  ]);
  // Earlier lines are not about this change.
  const loggedChars = two.log("node").length;
  await two.end("node", "TERM");
  await start(two, folder);
  // The Docker API itself ends with the node, so its load begins only now.
  ends.push(await load(two, `${CLIENT} ${mounted}`));
  await settled();
  const tallies = (await Promise.all(ends.map((end) => end()))).flat();
  process.stdout.write(tallies.map((tally) => `${JSON.stringify(tally)}\n`).join(""));
  expect(tallies.filter(({ sent, failures }) => sent === 0 || failures.length > 0)).toEqual([]);
  expect(await two.sh(containers)).toBe(before);
  const lines = two.log("node").slice(loggedChars).split("\n");
  expect(lines.filter((line) => /Overlay repaired|has failed/.test(line))).toEqual([]);
}

async function runTools(): Promise<void> {
  const constraints = ["node.role == manager", "node.hostname == m2"];
  const deploy = { placement: { constraints } };
  const tools = server(null, { volumes: [`${SOCKET}:${SOCKET}`], deploy });
  const services = { web: server(one, { ports: ["8080:80"] }), tools };
  await one.put("shop", { "x-orch": { replace_after: "10m" }, services });
  await machines.container("shop.web");
  caller = await machines.container("shop.tools");
  await vi.waitFor(() => caller.fetch("web"), PATIENCE);
}

beforeAll(async () => {
  [released] = await Promise.all([releaseFolder("7169a39"), machines.start()]);
  await start(one, released, "init");
  const { token } = await one.get<{ token: string }>("/v1/nodes/token");
  await start(two, released, `join ${one.host}:7400 --token ${token}`);
  // This is no container, because it must stop if a slow restart outlasts its lease.
  const leased = { command: "sleep 3600", deploy: on(two), "x-orch": { partition: "at-most-one" } };
  await one.put("once", { services: { leased } });
  await runTools();
}, 300_000);

test("all three daemons hand over to a newer build, and back to the release", async () => {
  const first = await build("first");
  for (const folder of [first, released])
    await changeTo(folder, () => expect.poll(daemons, PATIENCE).toEqual([folder, folder, folder]));
});
