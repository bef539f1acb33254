import { mkdirSync } from "node:fs";
import { resolve } from "node:path";
import { ipv4Text } from "../../lib/net/ip-range.ts";
import { DataPlane } from "../../node/features/overlay/data-plane.ts";
import { dismantle } from "../../node/features/overlay/leftovers.ts";
import { tagOf } from "../../node/features/overlay/site.ts";
import { openDevice } from "../../node/features/overlay/tunnel/device.ts";
import { loadTunnelKey } from "../../node/features/overlay/tunnel/keys.ts";
import { nodeId, taskId } from "../../state/ids.ts";
import {
  serviceBlock,
  subnetAt,
  taskBlock,
  TASKS_PER_SUBNET,
  USUAL_RANGE as range,
} from "../../state/overlay/addresses.ts";
import { Directory } from "../../state/overlay/directory.ts";
import type { EndpointRow, ServiceRow } from "../../state/overlay/rows.ts";

/*
 * Runs inside a machine of the benchmark. For each number of services in its arguments, it prints
 * a line with the milliseconds that single changes took in a real data plane.
 */

/** An odd number, so that the last change takes the task out. */
const CHANGES = 101;
const [node, port, subnet] = [nodeId("bench"), 7400, subnetAt(range, 0)];
const tag = tagOf(node);
const folder = resolve(tag);

function service(number: number): ServiceRow {
  const [name, address] = [`s${number}`, ipv4Text(serviceBlock(range).first + 1 + number)];
  const networks = [{ key: "all", aliases: [] }];
  return { key: `job.${name}`, job: "job", name, address, isDnsrr: false, networks, ports: [] };
}

/** The first two tasks are on this node, and can reach all others. */
function endpoint(number: number, state: EndpointRow["state"]): EndpointRow {
  const place = number < 2 ? 0 : 1 + Math.floor(number / TASKS_PER_SUBNET);
  return {
    task: taskId(`t${number}`),
    job: "job",
    service: `job.s${Math.floor(number / 2)}`,
    slot: 1 + (number % 2),
    node: place === 0 ? node : nodeId(`n${place}`),
    address: ipv4Text(taskBlock(subnetAt(range, place)).first + (number % TASKS_PER_SUBNET)),
    state,
    networks: ["all"],
    ports: [],
    isInternal: false,
    hostname: null,
    resolvers: [],
  };
}

mkdirSync(folder);
const publicKey = await loadTunnelKey(folder);
await openDevice({ tag, folder, port });
const own = {
  node,
  name: "bench",
  subnet,
  publicKey,
  port,
  addresses: [],
  isDown: false,
  unreachable: [],
};
const directory = new Directory();
const site = { node, tag, folder, range, subnet, publish: null };
const plane = new DataPlane({
  site,
  port,
  directory,
  log: () => {},
  onChange: () => {},
  yielded: new Map(),
  obeysAllRules: () => false,
});

async function apply(services: ServiceRow[], endpoints: EndpointRow[]): Promise<number> {
  const startMs = performance.now();
  const change = {
    range,
    peers: { upsert: [own], remove: [] },
    services: { upsert: services, remove: [] },
    endpoints: { upsert: endpoints, remove: [] },
  };
  await plane.sync(directory.apply(change, false));
  await plane.synced();
  if (plane.error !== null) throw new Error(plane.error);
  return performance.now() - startMs;
}

for (const size of process.argv.slice(2).map(Number)) {
  await apply(
    Array.from({ length: size }, (_, at) => service(at)),
    Array.from({ length: size * 2 }, (_, at) => endpoint(at, "serving")),
  );
  const times = [];
  for (let change = 1; change <= CHANGES; change++)
    times.push(await apply([], [endpoint(size, change % 2 === 0 ? "serving" : "draining")]));
  const targets = await plane.firewall.readTargets(service(Math.floor(size / 2)).address);
  if (targets?.length !== 1) throw new Error("The last change has not reached the kernel");
  process.stdout.write(`${times.join(" ")}\n`);
}
await plane.close();
await dismantle(folder, null);
process.exit(0);
