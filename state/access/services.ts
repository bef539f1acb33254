import type { Route } from "../ingress/routes.ts";
import { networksOf } from "../overlay/networks.ts";
import { PRIORITIES } from "../schemas/services/device.ts";
import { GPU, kindOf } from "../services/devices.ts";
import type { StoredFile } from "../configs/stored-files.ts";
import type { PortSpec, ServiceFile, ServiceSpec } from "../spec.ts";
import { flagNeed, nameNeed, type Need, portNeed, routeNeed } from "./grants.ts";
import { labelNeeds } from "./labels.ts";
import { DOCKER_SOCKET, mountNeeds } from "./mounts.ts";
import type { Neighbours } from "./neighbours.ts";
import { networkNeeds } from "./networks.ts";
import { aliasNeed, optionNeeds, PRIORITY } from "./options.ts";
import { at, FREE, judge, type KeyedNeed, type Rules, when } from "./rules.ts";

/* The grants that a service needs. */

const FILE_RULES: Rules<ServiceFile, null> = {
  kind: FREE,
  // The schema of a name has no colon, so it is never that of a login or another reserved secret.
  external: (_, file) => storedNeeds(file),
  name: FREE,
  version: FREE,
  isFolder: FREE,
  target: FREE,
  uid: FREE,
  gid: FREE,
  mode: FREE,
};

const ROUTE_RULES: Rules<Route, Neighbours> = {
  domain: (_, route, neighbours) => [routeNeed(route, neighbours.sharesDomain(route))],
  path: FREE,
  port: FREE,
  redirect: FREE,
  headers: FREE,
  password: (password) => storedNeeds({ kind: "secret", ...password }),
  allow: FREE,
  stripsPrefix: FREE,
  isSticky: FREE,
  protocol: FREE,
  hasPlainHttp: FREE,
  reusesConnections: FREE,
  isChecked: FREE,
  requestsPerMinute: FREE,
  outagePage: FREE,
};

/** A port without a number gets one that nobody has. */
const PORT_RULES: Rules<PortSpec, null, readonly [first: number, last: number]> = {
  container: FREE,
  host: (host) => [[host, host]],
  hostRange: ({ first, last }) => [[first, last]],
  protocol: FREE,
  address: FREE,
  isWildcard: FREE,
  mode: FREE,
};

const SERVICE_RULES: Rules<ServiceSpec, Neighbours, KeyedNeed> = {
  // These also apply if the fields `image` and `networks` are not set.
  name: (_, service, neighbours) => [
    ...at("image", when(service.image === null, flagNeed("process"))),
    ...networksOf(service).flatMap((each) =>
      at(`networks.${each.name}`, networkNeeds(each, { service, neighbours })),
    ),
  ],
  networks: FREE,
  // Only a service without an image can have the driver `process`.
  driver: FREE,
  // The node that takes a submission chooses the image: see node/api/submit/token-images.ts.
  image: FREE,
  pull: FREE,
  // What a submission says about these two is ignored.
  imagePin: FREE,
  overlay: FREE,
  // deploy.ts refuses a submission that has one of these two.
  oneOff: FREE,
  spelling: FREE,
  type: FREE,
  schedule: FREE,
  deadlineMs: FREE,
  maxConcurrent: FREE,
  entrypoint: FREE,
  command: FREE,
  environment: FREE,
  workingDir: FREE,
  volumes: (mounts, service, neighbours) =>
    mounts.flatMap((mount) => at("volumes", mountNeeds(mount, { service, neighbours }))),
  files: (files) => files.flatMap((file) => at(`${file.kind}s`, judge(FILE_RULES, file, null))),
  limits: FREE,
  stopGraceMs: FREE,
  options: (options, _, neighbours) => optionNeeds(options, neighbours),
  dockerApi: () => at("x-orch.docker_api", [DOCKER_SOCKET]),
  health: FREE,
  // Only somebody who has the files knows their hash.
  folders: FREE,
  seeds: (seeds, _, neighbours) =>
    at(
      "volumes",
      seeds.map(({ path }) => neighbours.pathNeed(path, false)),
    ),
  ports: (ports) => at("ports", portNeeds(ports)),
  endpointMode: FREE,
  replicas: FREE,
  reservations: FREE,
  genericResources: (all) =>
    at(
      "generic_resources",
      all.map(({ kind }) => nameNeed("device", kindOf(kind))),
    ),
  gpu: () => at("x-orch.gpu", [nameNeed("device", GPU)]),
  priority: (priority) => at("x-orch.priority", when(priority > PRIORITIES.usual, PRIORITY)),
  strategy: FREE,
  restart: FREE,
  update: FREE,
  rollback: FREE,
  progressDeadlineMs: FREE,
  constraints: FREE,
  maxPerNode: FREE,
  spread: FREE,
  affinity: FREE,
  workers: FREE,
  // No other service of the cluster can have this name then.
  swarmName: (name) => at("x-orch.swarm_name", [aliasNeed(name)]),
  forceUpdate: FREE,
  architectures: FREE,
  partition: FREE,
  replaceAfterMs: FREE,
  rebalance: FREE,
  isUntied: FREE,
  labels: (labels) => at("deploy.labels", labelNeeds(labels)),
  dependsOn: FREE,
  routes: (routes, _, neighbours) =>
    routes.flatMap((route) => at("x-orch.domain", judge(ROUTE_RULES, route, neighbours))),
  // It can only choose among the backup targets that would otherwise all get the data.
  protection: FREE,
  active: FREE,
  startsEmptyAfterMs: FREE,
  canary: FREE,
  verify: FREE,
};

export function serviceNeeds(service: ServiceSpec, neighbours: Neighbours): readonly KeyedNeed[] {
  return judge(SERVICE_RULES, service, neighbours);
}

function storedNeeds(file: Pick<StoredFile, "kind" | "external" | "name">): readonly Need[] {
  return when(file.external, nameNeed(file.kind, file.name));
}

/** Joins consecutive ports, so that a wide range is one need. */
function portNeeds(ports: readonly PortSpec[]): readonly Need[] {
  const runs: [first: number, last: number][] = [];
  const ranges = ports.flatMap((port) => judge(PORT_RULES, port, null));
  for (const [first, last] of ranges.toSorted(([a], [b]) => a - b)) {
    const run = runs.at(-1);
    if (run === undefined || first > run[1] + 1) runs.push([first, last]);
    else run[1] = Math.max(run[1], last);
  }
  return runs.map(([first, last]) => portNeed(first, last));
}
