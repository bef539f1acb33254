import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobSpecView } from "../../node/core/views/job-spec.ts";
import type { Outcome } from "../../state/outcome.ts";
import { serviceSchema } from "../../state/schemas/service.ts";
import { idOf, jobPut, TestCluster } from "../../test/fixtures/cluster.ts";
import { type Folder, loadFolder } from "../../test/fixtures/document.ts";
import { type JsonSchema, jsonSchemaOf } from "../../test/fixtures/from-schema.ts";
import { parseDocument } from "../job/parse.ts";
import { exportJob } from "./job.ts";

const HOOK = "{command: [TEXT], user: u, privileged: true, working_dir: /w, environment: [A=b]}";
const RATE = "[{path: /dev/sda, rate: 12}]";

/**
 * Keys of a service. A random file has at most one choice of each row. TEXT stands for a random
 * text. Together they must set every field of a service.
 */
const KEYS: readonly (readonly string[])[] = [
  ["command: [TEXT, b]", "command: []", "command: a 'b c'"],
  ["pull_policy: always", "pull_policy: never", "pull_policy: weekly", "pull_policy: refresh"],
  ["entrypoint: [TEXT]", "entrypoint: []"],
  ["environment: {A: TEXT, '1': 812345678901234567, no: '', a$b: x}", "working_dir: /srv"],
  [
    "ports: [{target: 77, published: 7777, mode: host}, '80', '8080:81', '127.0.0.1:53:53/udp', '9000-9005:90', '[::1]::70']",
  ],
  [
    "volumes: [plain:/a, 'plain:/b:ro,z,nocopy', nfs:/c:Z, outer:/d, folder:/e, /anonymous]",
    "volumes: [{type: image, source: i, target: /i, image: {subpath: s}}, {type: bind, source: /s, target: /s, bind: {recursive: disabled}}]",
    "volumes: [nfs:/n, {type: volume, source: nfs, target: /l, volume: {labels: {b: c}}}]",
    "volumes: [./data:/a, '../large:/b:ro', '/srv:/c:Z,rslave']",
    "volumes: [{type: tmpfs, target: /t, tmpfs: {size: 5m, mode: 0o1770}}, {type: volume, target: /r, read_only: true}]",
    "volumes: [{type: volume, source: plain, target: /a:b, volume: {subpath: s, nocopy: true}, x-orch: {shared: true}}, plain:/c]",
    "volumes: [{type: bind, source: /s, target: /s, bind: {create_host_path: false}, x-orch: {shared: true}}]",
  ],
  [
    "configs: [text, binary, large, packed, {source: outer, target: /o, uid: '1', gid: '2', mode: 0}]",
  ],
  ["secrets: [text, {source: outer, mode: 0400}]"],
  [
    "networks: [outer, default]",
    "networks: {back: {aliases: [a], gw_priority: 2, interface_name: e, link_local_ips: [169.254.1.1]}, outer: {priority: 5}}",
    "network_mode: host",
    "links: ['db:database']",
  ],
  [
    "healthcheck: {test: [CMD, TEXT], interval: 1500ms, timeout: 1m, retries: 2, start_period: 3s, start_interval: 1s}",
    "healthcheck: {disable: true}",
  ],
  [
    "depends_on: [db, once]",
    "depends_on: {once: {condition: service_completed_successfully}, db: {condition: service_healthy, restart: true, required: false}}",
  ],
  ["restart: 'no'", "restart: always", "restart: on-failure:3"],
  [
    "stop_grace_period: 0s",
    "x-orch: {progress_deadline: 90s}",
    "x-orch: {driver: docker, partition: at-most-one, rebalance: auto, replace_after: 30s, disk: 2g}",
  ],
  [
    "deploy: {endpoint_mode: dnsrr}",
    ...["update_config", "rollback_config"].map(
      (key) =>
        `deploy: {${key}: {parallelism: 0, delay: 1s, monitor: 0s, order: stop-first, failure_action: pause, max_failure_ratio: 0.25}}`,
    ),
    "deploy: {replicas: 0, labels: {a: TEXT}, placement: {constraints: [node.hostname != a b, node.platform.arch == x86_64]}}",
    "deploy: {restart_policy: {condition: none, delay: 0s, max_attempts: 4, window: 1h}}",
    "deploy: {resources: {limits: {cpus: 1.001, memory: 1g, pids: 9}, reservations: {cpus: 0.007, memory: 7m}}}, memswap_limit: 2g",
    "cpu_quota: 50ms, cpu_period: 100000, memswap_limit: -1, container_name: one",
  ],
  [`post_start: [${HOOK}], pre_stop: [${HOOK}, {command: b}]`, "pre_start: [{command: [TEXT]}]"],
  ["use_api_socket: true, external_links: [a:b]"],
  ["gpus: all", "gpus: [{driver: nvidia, device_ids: ['0'], options: {a: b}}, {count: 2}]"],
  ["user: '1:2', group_add: [5], hostname: '{{.Node.Hostname}}', domainname: d, stop_signal: INT"],
  ["labels: {a: TEXT}, annotations: [b=c], sysctls: {a.b: 1}, storage_opt: {size: 1G}"],
  ["init: false, tty: true, stdin_open: true, read_only: true, privileged: true"],
  ["platform: linux/arm64, runtime: runc, cap_add: [ALL], cap_drop: [KILL], cgroup_parent: p"],
  ["devices: [/dev/a:r], device_cgroup_rules: ['c 1:3 mr'], security_opt: ['label:user:a']"],
  [
    "ipc: host, pid: host, uts: host, cgroup: host, userns_mode: host",
    "pid: service:db, volumes_from: [db:ro, container:c]",
  ],
  ["mac_address: '02:00:00:00:00:01', extra_hosts: ['a=[::1]', 'a=10.0.0.1'], expose: [1-5]"],
  ["dns: 1.1.1.1, dns_search: [a], dns_opt: [b], tmpfs: '/run:size=1m', shm_size: 1g"],
  ["logging: {driver: local, options: {a: TEXT}}", "logging: {}"],
  ["ulimits: {nproc: -1, nofile: {soft: 1, hard: 2}}, mem_swappiness: 0, oom_score_adj: -5"],
  ["oom_kill_disable: true, cpu_shares: 2, cpu_rt_period: 5us, cpu_rt_runtime: 1, cpuset: '0'"],
  [
    `blkio_config: {weight: 10, weight_device: [{path: /dev/sda, weight: 20}], device_read_bps: ${RATE}}`,
    `blkio_config: {device_write_bps: ${RATE}, device_read_iops: ${RATE}, device_write_iops: ${RATE}}`,
  ],
];

const REST = `
  once: {command: [migrate]}
  placed:
    image: placed
    deploy: {placement: {constraints: [node.labels.a >= 2], preferences: [{spread: node.labels.z}], max_replicas_per_node: 2}}
    x-orch: {datacenters: [b, a], affinity: [{expr: 'node.name not in (a, b)', weight: -5}]}
  proxy: {image: proxy, use_api_socket: true, deploy: {placement: {constraints: [node.role == manager]}}}
  pruner: {image: pruner, use_api_socket: true, deploy: {mode: global, placement: {constraints: [node.role == worker]}}}
  single: {image: single, x-orch: {swarm_name: Single}}
  agent: {image: agent, deploy: {mode: global}}
  backup: {image: backup, x-orch: {schedule: {cron: '@daily', time_zone: Asia/Tokyo, overlap: wait}, deadline: 1h, retries: 2}}
  train:
    image: train
    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: GPU, value: 2}}]}}}
    x-orch: {gpu: {share: 0.25, models: [T4]}, priority: 7, strategy: pack}
  db:
    image: db
    networks: {back: {ipv4_address: 10.5.0.2, ipv6_address: 'fd00::2', mac_address: '02:00:00:00:00:02'}}
volumes:
  plain:
  nfs: {name: other, driver_opts: {type: nfs}, labels: {a: TEXT}}
  outer: {external: true}
  folder: {driver_opts: {type: none, o: bind, device: ./folder}}
networks:
  outer: {external: true}
  back:
    {name: b, driver: macvlan, driver_opts: {a: b}, labels: {a: b}, internal: true, attachable: true, enable_ipv4: true, enable_ipv6: false,
     ipam: {driver: d, options: {a: b}, config: [{subnet: 10.5.0.0/16, ip_range: 10.5.1.0/24, gateway: 10.5.0.1, aux_addresses: {a: 10.5.0.9}}]}}
configs:
  text: {file: text}
  binary: {file: binary}
  large: {file: large}
  packed: {content: '[]', x-orch: {folder: true}}
  outer: {external: true, name: text}
secrets:
  text: {file: secret}
  outer: {external: true}
`;

const SECRET = "nobody-may-read-this-secret-in-an-exported-file!";
const FILES = { binary: new Uint8Array([0, 255]), large: "x".repeat(80_000), secret: SECRET };

function run(cluster: TestCluster, folder: Folder, node: string): Outcome {
  const { document, problems } = loadFolder(folder);
  expect(problems).toEqual([]);
  const read = parseDocument(present(document, "it is YAML"), { file: "f", defaultName: node });
  if (read.kind === "invalid") throw new Error(JSON.stringify(read.problems));
  const { spec, contents } = read;
  // Only the first node has the image, so the export must keep the pin without naming it.
  const pin = { digest: `sha256:${"a".repeat(64)}`, id: `sha256:${"b".repeat(64)}` };
  const images = node === "a" ? [{ service: "web", source: "engine", pin } as const] : [];
  return cluster.apply({
    ...jobPut(spec.name, ...spec.services),
    contents,
    images,
    caller: idOf(node),
  });
}

/** Runs a file and then its export, which must change nothing. Returns the job's services. */
function roundTrip(keys: readonly string[], text: string): unknown {
  const cluster = new TestCluster();
  cluster.admit("a", "b");
  const data = Buffer.from(SECRET).toString("base64url");
  cluster.apply({ kind: "config-put", name: "text", data: "", ifVersion: null });
  cluster.apply({ kind: "secret-put", name: "outer", data, ifVersion: null });
  const quoted = JSON.stringify(text.replaceAll("$", () => "$$"));
  const file = `services:\n  web: {${["image: web", ...keys].join(", ")}}${REST}`.replaceAll(
    "TEXT",
    () => quoted,
  );
  expect(run(cluster, { ...FILES, text, "compose.yaml": file }, "a")).toMatchObject({
    changed: true,
  });
  const view = jobSpecView(cluster.state, present(cluster.state.jobs.get("a"), "the job exists"));
  const exported = exportJob(view.spec, view.configs);
  for (const secret of [SECRET, data])
    expect(exported + JSON.stringify(view)).not.toContain(secret);
  const outcome = run(cluster, { "compose.yaml": exported }, "b");
  expect(cluster.state.jobs.get("a")?.spec).toEqual(view.spec);
  expect(outcome).toMatchObject({ changed: false });
  return view.spec.services;
}

/** Pieces that mean something to YAML or to Compose. */
const PIECES = [
  ..."$ ${A} 022 1_000 0b1 1e3 yes null true ~ << # : - ' \" \\ a é 😀".split(" "),
  " ",
  "\n",
  "a\n",
  "\r",
  "\t",
  "\u001b",
  "\u0085",
  "\u2028",
  "\ufeff",
];

test("running the export of any job changes nothing, and the export has no secret", () => {
  const keys = fc.tuple(...KEYS.map((row) => fc.subarray([...row], { maxLength: 1 })));
  const text = fc.string({ unit: fc.constantFrom(...PIECES), maxLength: 4 });
  fc.assert(
    fc.property(keys, text, (chosen, each) => {
      expect(roundTrip(chosen.flat(), each)).toContainEqual(
        expect.objectContaining({ name: "web" }),
      );
    }),
    { numRuns: 60 },
  );
});

/** The paths of all fields that a schema has. */
function fieldsOf({
  properties = {},
  items,
  anyOf = [],
  oneOf = [],
}: JsonSchema): readonly string[] {
  const inner = (part: JsonSchema["items"]): readonly string[] =>
    typeof part === "object" && !Array.isArray(part) ? fieldsOf(part) : [];
  const own = Object.entries(properties).flatMap(([name, part]) => [
    name,
    ...inner(part).map((path) => `${name}.${path}`),
  ]);
  return [...own, ...[items, ...anyOf, ...oneOf].flatMap(inner)];
}

/** The paths of all fields that have a value. */
function setFields(value: unknown): readonly string[] {
  if (Array.isArray(value)) return value.flatMap(setFields);
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([name, part]) =>
    part === null ? [] : [name, ...setFields(part).map((path) => `${name}.${path}`)],
  );
}

test("every field of a service has an example above, and is exported", () => {
  const set = new Set(KEYS.flat().flatMap((keys) => setFields(roundTrip([keys], "a: $b\n  c\n"))));
  // The cluster sets these, so no file has them.
  for (const path of ["forceUpdate", "spelling", "overlay", "overlay.address", "overlay.ports"])
    set.add(path);
  expect(fieldsOf(jsonSchemaOf(serviceSchema)).filter((path) => !set.has(path))).toEqual([]);
});
