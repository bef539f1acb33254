import { expect, test } from "vitest";
import { bindingNotices } from "../../conditions/changed-defaults/ports.ts";
import { present } from "../../lib/assert.ts";
import { submissionOf } from "../../node/api/submit/submission.ts";
import { idOf, jobPut } from "../../test/fixtures/cluster.ts";
import { FirewallCluster } from "../../test/fixtures/firewall-cluster.ts";
import type { CommandOf } from "../command.ts";
import type { ServiceSpec } from "../spec.ts";
import { ingressPorts } from "../overlay/membership.ts";
import { BINDING_OPTION } from "../overlay/network-options.ts";
import { newPorts } from "../../node/core/views/overlay/overlay.ts";

const NETWORKS = `
  inner: {internal: true}
  local: {driver_opts: {${BINDING_OPTION}: 127.0.0.1}}
  wide: {driver_opts: {${BINDING_OPTION}: 0.0.0.0}}
  plain: {}
  shared: {name: shared, internal: true}
  joined: {name: shared, external: true}`;

function run(
  cluster: FirewallCluster,
  keys: string,
  changes: Partial<CommandOf<"job-put">> = {},
  name = "j",
): ServiceSpec {
  const compose = `services: {db: {image: redis, ${keys}}}\nnetworks:${NETWORKS}`;
  const { featureLevel } = cluster.state;
  const { spec } = submissionOf(name, { compose }, { featureLevel });
  expect(cluster.apply({ ...jobPut(name), spec, ...changes })).toMatchObject({ kind: "done" });
  cluster.settle();
  return present(cluster.state.jobs.get(name)?.spec.services[0], "the job exists");
}

function places(service: ServiceSpec): string {
  const everywhere = ingressPorts(service).length > 0 ? "every node" : "its node";
  return service.ports.map(({ address }) => address ?? everywhere).join();
}

const LOOPBACK = { networks: "127.0.0.1" };
test.for([
  ["ports: ['80:80']", {}, "every node"],
  ["ports: ['80:80'], networks: [inner]", {}, ""],
  ["ports: ['0.0.0.0:80:80', '81', {target: 82, mode: host}], networks: [inner]", {}, ""],
  ["ports: ['127.0.0.1:80:80'], networks: [inner]", {}, "127.0.0.1"],
  ["ports: ['80:80'], networks: [inner, plain]", {}, "every node"],
  ["ports: ['80:80', '81'], networks: [local]", {}, "127.0.0.1,127.0.0.1"],
  ["ports: ['80:80'], networks: [inner, wide, local]", {}, "127.0.0.1"],
  ["ports: ['80:80'], networks: {local: {}, wide: {gw_priority: 1}}", {}, "every node"],
  ["ports: ['0.0.0.0:80:80', '[::]:80:80'], networks: [local]", {}, "every node"],
  ["ports: ['10.0.0.1:80:80'], networks: [local]", {}, "10.0.0.1"],
  ["ports: ['80:80']", LOOPBACK, "127.0.0.1"],
  ["ports: [{target: 80, host_ip: 0.0.0.0}]", LOOPBACK, "every node"],
  ["ports: ['80:80'], networks: [wide]", LOOPBACK, "every node"],
  ["ports: ['80:80']", { defaultBridge: "127.0.0.1" }, "every node"],
  ["ports: ['80:80'], network_mode: bridge", { defaultBridge: "127.0.0.1" }, "127.0.0.1"],
] as const)("%s with %j is published on [%s]", ([keys, engineBindings, wanted]) => {
  const cluster = new FirewallCluster();
  cluster.tell("c", { engineBindings });
  // A node that restarts knows its engine's settings only later.
  cluster.tell("c", {});
  const service = run(cluster, keys);
  expect(places(service)).toBe(wanted);
  expect(JSON.stringify(service)).not.toContain("isWildcard");
  expect(run(cluster, keys)).toBe(service);
});

test("a network that another job declares as internal publishes nothing", () => {
  const cluster = new FirewallCluster();
  run(cluster, "networks: [shared]", {}, "other");
  expect(places(run(cluster, "ports: ['80:80'], networks: [joined]"))).toBe("");
});

test("only a port that every node would answer must be free on all of them", () => {
  const { state } = new FirewallCluster();
  const services = ["inner", "local", "plain"].map(
    (network, i) => `s${i}: {image: redis, ports: ['8${i}:80'], networks: [${network}]}`,
  );
  const { spec } = submissionOf("j", {
    compose: `services: {${services.join()}}\nnetworks:${NETWORKS}`,
  });
  expect(newPorts(state, spec).ports).toEqual(["82/tcp"]);
});

test("an address that only one engine has keeps the service there", () => {
  const cluster = new FirewallCluster();
  cluster.tell("c", { engineBindings: { networks: "10.0.0.3" } });
  expect(places(run(cluster, "ports: ['80:80']"))).toBe("10.0.0.3");
  expect(cluster.task("j", "db", 1).node).toBe(idOf("c"));
});

test("the setting of a node closes an open port only if the job runs there", () => {
  const cluster = new FirewallCluster();
  const keys = "ports: ['80:80'], deploy: {placement: {constraints: [node.hostname == a]}}";
  run(cluster, keys);
  cluster.tell("c", { engineBindings: LOOPBACK });
  expect(places(run(cluster, keys))).toBe("every node");
  const more = keys.replace("'80:80'", "'80:80', '81:81'");
  expect(places(run(cluster, more))).toBe("every node,every node");
  cluster.tell("a", { engineBindings: LOOPBACK });
  expect(places(run(cluster, keys))).toBe("127.0.0.1");
});

test("the Docker API keeps Swarm's meaning", () => {
  const origin = { kind: "docker-api" } as const;
  const service = run(new FirewallCluster(), "ports: ['80:80'], networks: [inner]", { origin });
  expect(places(service)).toBe("every node");
});

test("an earlier job gets a notice, and keeps its port until it is submitted at level 5", () => {
  const cluster = new FirewallCluster(4);
  const keys = "ports: ['80:80'], networks: [local]";
  const service = run(cluster, keys);
  const job = present(cluster.state.jobs.get("j"), "the job exists");
  expect(bindingNotices(job, cluster.state)).toMatchObject([
    { service: "db", closesPort: true, message: expect.stringContaining("80 answers only on 127") },
  ]);
  cluster.apply({ kind: "feature-level", level: 5 });
  expect([places(service), places(run(cluster, keys))]).toEqual(["every node", "127.0.0.1"]);
});
