import { describe, expect, test } from "vitest";
import { parseText, problemsOf, warningsOf, webFile, webOf } from "../../test/fixtures/compose.ts";

/**
 * Notations from real files that Docker Compose or Swarm accept, each with the part of the service
 * that it produces.
 */
const NOTATIONS: readonly (readonly [string, object])[] = [
  // Numbers and flags may be in quotes.
  ["deploy: {replicas: '2'}", { replicas: 2 }],
  ["scale: 2", { replicas: 2 }],
  ["scale: 2\ndeploy: {replicas: 2}", { replicas: 2 }],
  [
    "init: 'true'\ntty: yes\nprivileged: 'off'",
    { options: { init: true, tty: true, privileged: false } },
  ],
  ["user: 1000", { options: { user: "1000" } }],
  ["userns_mode: keep-id", { options: { usernsMode: "keep-id" } }],
  ["network_mode: default\nisolation: default", { options: { networkMode: "default" } }],
  // Sizes have more units, and 0 means that there is no limit.
  ["mem_limit: 512MiB\ncpus: 0.5", { limits: { memoryMib: 512, cpuMilli: 500 } }],
  ["mem_limit: '0'\ncpus: 0", { limits: { memoryMib: null, cpuMilli: null } }],
  ["deploy: {resources: {limits: {memory: 1Gi}}}", { limits: { memoryMib: 1024 } }],
  ["mem_reservation: 64m", { reservations: { memoryMib: 64 } }],
  // Conditions of restarts.
  ["deploy: {restart_policy: {condition: unless-stopped}}", { restart: { condition: "any" } }],
  ["deploy: {restart_policy: {condition: always}}", { restart: { condition: "any" } }],
  ["deploy: {restart_policy: {condition: 'no'}}", { restart: { condition: "none" } }],
  // Ports.
  [
    "ports: ['0.0.0.0:80:81']",
    { ports: [{ host: 80, container: 81, protocol: "tcp", isWildcard: true }] },
  ],
  ["ports: [':80:81']", { ports: [{ host: 80, container: 81, protocol: "tcp" }] }],
  [
    "ports: ['[::]:80:81']",
    { ports: [{ host: 80, container: 81, protocol: "tcp", isWildcard: true }] },
  ],
  ["ports: ['127.0.0.1:80:81']", { ports: [{ host: 80, container: 81, address: "127.0.0.1" }] }],
  ["ports: ['[::1]:80:81/udp']", { ports: [{ host: 80, protocol: "udp", address: "::1" }] }],
  ["ports: ['127.0.0.1::81']", { ports: [{ host: null, container: 81, address: "127.0.0.1" }] }],
  [
    "ports: ['8080-8090:80']",
    { ports: [{ host: null, hostRange: { first: 8080, last: 8090 }, container: 80 }] },
  ],
  [
    "ports: [{target: 80, published: '8080-8090', host_ip: 10.0.0.1, name: web, app_protocol: http}]",
    { ports: [{ hostRange: { first: 8080, last: 8090 }, address: "10.0.0.1" }] },
  ],
  ["ports: [{target: 80, published: 8080, mode: ingress}]", { ports: [{ host: 8080 }] }],
  ["ports: [80, 80/tcp, '81:81', '81:81']", { ports: [{ container: 80 }, { container: 81 }] }],
  // Volumes.
  ["volumes: ['data:/d', 'data:/d']", { volumes: [{ name: "data" }] }],
  ["volumes: [/srv]", { volumes: [{ kind: "anonymous", target: "/srv", readOnly: false }] }],
  ["volumes: ['data:/d:ro,z']", { volumes: [{ kind: "named", readOnly: true, selinux: "z" }] }],
  ["volumes: ['data:/d:nocopy']", { volumes: [{ noCopy: true }] }],
  ["volumes: ['/:/host:ro,rslave']", { volumes: [{ readOnly: true, propagation: "rslave" }] }],
  ["volumes: ['/s:/d:cached']", { volumes: [{ kind: "bind", source: "/s", target: "/d" }] }],
  [
    "volumes: [{type: bind, source: /s, target: /d, consistency: cached, bind: {create_host_path: false}}]",
    { volumes: [{ kind: "bind", mustExist: true }] },
  ],
  [
    "volumes: [{type: volume, source: data, target: /d, volume: {nocopy: true, subpath: a/b}}]",
    { volumes: [{ noCopy: true, subpath: "a/b" }] },
  ],
  ["volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 01777}}]", { volumes: [{ mode: 0o1777 }] }],
  // What says what holds anyway.
  ["networks: [default]", {}],
  ["networks: {default: }", {}],
  ["pull_policy: missing", {}],
  ["pull_policy: always", { pull: { kind: "always" } }],
  ["pull_policy: never", { pull: { kind: "never" } }],
  ["pull_policy: build", { pull: { kind: "never" } }],
  ["pull_policy: daily", { pull: { kind: "refresh", afterMs: 86_400_000 } }],
  ["pull_policy: weekly", { pull: { kind: "refresh", afterMs: 604_800_000 } }],
  ["pull_policy: every_1w1s", { pull: { kind: "refresh", afterMs: 604_801_000 } }],
  ["pull_policy: refresh\npull_refresh_after: 1m", { pull: { kind: "refresh", afterMs: 60_000 } }],
  ["attach: false\ndevelop: {watch: []}\ndepends_on: []\nsecrets: {}", {}],
  ["deploy: {update_config: {parallelism: 1, order: stop-first}, endpoint_mode: vip}", {}],
  ["deploy: {placement: {max_replicas_per_node: 0, preferences: []}}", { constraints: [] }],
  // Other notations of the options, and options from `deploy`.
  ["deploy: {labels: [a=b, 'c=Host(`x`)']}", { labels: { a: "b", c: "Host(`x`)" } }],
  [
    "cpu_period: 50ms\ncpu_quota: '25000'",
    { options: { cpuPeriodUs: 50_000, cpuQuotaUs: 25_000 } },
  ],
  ["container_name: web", { options: { containerName: "web" } }],
  [
    "gpus: [{device_ids: ['0']}]",
    { options: { deviceRequests: [{ count: 0, deviceIds: ["0"] }] } },
  ],
  ["devices: [{source: /dev/a, target: /dev/b}]", { options: { devices: ["/dev/a:/dev/b:rwm"] } }],
  ["x-arch: amd64\nx-orca: {a: 1}", {}],
];

test.each(NOTATIONS)("accepts %s", (keys, expected) => {
  expect(webOf(`image: a\n${keys}`)).toMatchObject(expected);
});

test("options that are not set are not in the service", () => {
  expect(webOf("image: a\nuser: ''\ndns: []\nshm_size: 0\nhostname: ").options).toEqual({});
});

/** Reads a constraint. Returns the constraints of the service, and the warnings. */
function read(text: string): { constraints: unknown; warnings: readonly string[] } {
  const file = webFile(`image: a\ndeploy: {placement: {constraints: ['${text}']}}`);
  const outcome = parseText(file);
  if (outcome.kind === "invalid") throw new Error(problemsOf(file).join());
  return { constraints: outcome.spec.services[0]?.constraints, warnings: warningsOf(file) };
}

describe("constraints in Swarm's words", () => {
  test.each(["node.role==Worker", "node.role != manager"])(
    "%s always holds without workers, and a warning says so",
    (text) => {
      const { constraints, warnings } = read(text);
      expect(constraints).toEqual([]);
      expect(warnings).toEqual([expect.stringContaining("the cluster has no workers")]);
    },
  );

  test.each(["node.role == manager", "node.role != Worker", "node.role in manager"])(
    "%s means the full members",
    (text) => {
      const constraints = [{ attribute: "node.role", operator: "==", value: "manager" }];
      expect(read(text)).toEqual({ constraints, warnings: [] });
    },
  );

  test.each([
    ["x86_64", "x64"],
    ["amd64", "x64"],
    ["aarch64", "arm64"],
    ["ARM64", "arm64"],
    ["sparc", "sparc"],
  ])("the architecture %s is %s", (name, value) => {
    const { constraints, warnings } = read(`node.platform.arch == ${name}`);
    expect(constraints).toEqual([{ attribute: "node.platform.arch", operator: "==", value }]);
    expect(warnings).toEqual([]);
  });

  test("labels of engines are read as labels of nodes, with a warning", () => {
    const { constraints, warnings } = read("engine.labels.disk == ssd");
    const expected = { attribute: "node.labels.disk", operator: "==", value: "ssd" };
    expect(constraints).toEqual([expected]);
    expect(warnings).toEqual([expect.stringContaining("this is read as node.labels.disk")]);
  });
});

describe("volumes at the top of the file", () => {
  test.each([
    ["{name: shared}", { engineName: "shared" }],
    ["{name: 'data-{{.Task.Slot}}'}", { engineName: "data-{{.Task.Slot}}" }],
    ["{external: true}", { engineName: "data", isExternal: true }],
    ["{external: true, name: x-y}", { engineName: "x-y", isExternal: true }],
    ["{external: {name: x-y}}", { engineName: "x-y", isExternal: true }],
    ["{external: false, driver: local}", { driver: null }],
    ["{labels: [a=b]}", { labels: { a: "b" } }],
  ])("%s", (definition, expected) => {
    const outcome = parseText(
      webFile("image: a\nvolumes: ['data:/d']", `volumes: {data: ${definition}}`),
    );
    expect(outcome).toMatchObject({ spec: { services: [{ volumes: [expected] }] } });
  });
});

test("names of services keep their capitals and dots", () => {
  const outcome = parseText("services: {Web: {image: a}, a.b: {image: a}, v1.2.x: {image: a}}");
  const names = outcome.kind === "parsed" ? outcome.spec.services.map(({ name }) => name) : [];
  expect(names).toEqual(["Web", "a.b", "v1.2.x"]);
});

test("networks that no service needs are accepted", () => {
  const top = "networks: {default: {driver: overlay}, other: {external: true, name: x}}";
  expect(problemsOf(webFile("image: a", top))).toEqual([]);
  expect(problemsOf(webFile("image: a", "networks: []"))).toEqual([]);
});

test("a service with an image is pulled, and its build is ignored with a warning", () => {
  expect(warningsOf(webFile("image: a\nbuild: ."))).toEqual([
    "4:12 services.web.build: build is ignored, and a is pulled from its registry",
  ]);
});

test("a warning says that replicas with the same host port need several nodes", () => {
  const warnings = warningsOf(webFile("image: a\nports: [81, '127.0.0.1:80:80']\nscale: 3"));
  expect(warnings).toEqual([
    expect.stringContaining("each of the 3 replicas needs a node of its own"),
  ]);
  expect(warningsOf(webFile("image: a\nports: [80, '81:81']\nscale: 3"))).toEqual([]);
});

test("the last of two entries for a variable counts, even if it has no value", () => {
  expect(webOf("image: a\nenvironment: [A=, NOPE=x, NOPE]").environment).toEqual({ A: "" });
});

test("ports of a container in the node's own network are ignored with a warning", () => {
  expect(warningsOf(webFile("image: a\nnetwork_mode: host\nports: ['80:80']"))).toEqual([
    expect.stringContaining("the container uses the node's own network"),
  ]);
});
