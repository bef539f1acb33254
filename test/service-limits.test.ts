import { describe, expect, test } from "vitest";
import { withImpliedSharing } from "../state/data/replicas.ts";
import { decodeMessage, encodeMessage } from "../node/network/wire.ts";
import { ROUTES } from "../node/api/routes/all.ts";
import type { Command } from "../state/command.ts";
import { BackupReader, backupLines } from "../state/snapshot/backup.ts";
import { SnapshotDecoder, snapshotChunks } from "../state/snapshot/snapshot.ts";
import { problemOf } from "../state/schemas/data-of.ts";
import { MAX_SIZE_MIB } from "../state/schemas/services/options.ts";
import { MAX_SERVICE_CHARACTERS, serviceSchema } from "../state/schemas/services/service.ts";
import type { JobSpec, ServiceSpec } from "../state/spec.ts";
import { jobPut, jobSpec, serviceSpec, TestCluster } from "./fixtures/cluster.ts";
import { composeText, parseText } from "./fixtures/compose.ts";
import { jsonSchemaOf } from "./fixtures/from-schema.ts";
import { type Limit, limitsOf, withValueAt } from "./fixtures/schema-limits.ts";

/**
 * A service that is accepted from a Compose file must also be accepted everywhere else: in messages
 * between nodes, in snapshots and backups, and by `orch cluster restore`. These tests take every
 * limit from the schema, so a new field is tested without a change here.
 */

/** A service with a value in every field that has a limit, so that each limit can be tested. */
const EXAMPLE: ServiceSpec = serviceSpec("web", {
  image: "nginx:1.27",
  driver: "docker",
  entrypoint: ["run"],
  command: ["serve"],
  environment: { MODE: "fast" },
  workingDir: "/srv",
  ports: [{ container: 80, host: 8080, protocol: "tcp" }],
  volumes: [
    {
      kind: "named",
      name: "data",
      target: "/data",
      readOnly: false,
      driver: { name: "local", options: { type: "tmpfs" } },
      shared: false,
    },
    { kind: "bind", source: "/etc", target: "/host", readOnly: true, shared: false },
    { kind: "tmpfs", target: "/tmp", sizeMib: 1 },
  ],
  files: [
    {
      kind: "config",
      external: true,
      name: "shared",
      version: 0,
      isFolder: false,
      target: "/etc/shared",
      uid: 1,
      gid: 1,
      mode: 0o440,
    },
  ],
  reservations: { cpuMilli: 1, memoryMib: 1, diskMib: 1 },
  limits: { cpuMilli: null, memoryMib: MAX_SIZE_MIB },
  options: { blkio: { weight: 10 } },
  networks: [
    {
      name: "back",
      engineName: "shared",
      driver: "macvlan",
      ipam: { driver: "other", pools: [{ subnet: "10.5.0.0/16", gateway: "10.5.0.1" }] },
      aliases: ["database"],
      linkLocalAddresses: ["169.254.8.8"],
      gatewayPriority: 1,
    },
  ],
  restart: { condition: "any", delayMs: 1, maxAttempts: 1, windowMs: 1 },
  health: {
    test: ["CMD", "probe"],
    intervalMs: 1,
    timeoutMs: 1,
    retries: 1,
    startPeriodMs: 1,
    startIntervalMs: 1,
  },
  dependsOn: [{ service: "db", condition: "healthy", isRequired: false, restarts: true }],
  constraints: [{ attribute: "node.labels.zone", operator: "==", value: "eu" }],
});

/** Only a batch service can have a deadline. */
const BATCH: typeof EXAMPLE = {
  ...EXAMPLE,
  type: "batch",
  restart: { ...EXAMPLE.restart, condition: "on-failure" },
};

/** In a Compose file, 0 means "no limit" or "the default" for these fields. */
const NOT_ZERO_IN_COMPOSE = [
  "ports.0.host",
  "maxPerNode",
  "deadlineMs",
  "progressDeadlineMs",
  "restart.maxAttempts",
  "restart.windowMs",
  "replaceAfterMs",
  "limits.cpuMilli",
  "options.shmSizeMib",
  "health.intervalMs",
  "health.timeoutMs",
  "health.retries",
  "health.startPeriodMs",
  "health.startIntervalMs",
];

/** Whether the value is 0 and, in a Compose file, 0 means that this field is unset. */
function isUnset({ path }: Limit, value: unknown): boolean {
  return value === 0 && NOT_ZERO_IN_COMPOSE.includes(path.join("."));
}

/** The cluster or the Docker API sets these, so a Compose file cannot contain them. */
const NOT_IN_COMPOSE = ["files.0.version", "forceUpdate"];

const LIMITS = limitsOf(jsonSchemaOf(serviceSchema), EXAMPLE).filter(
  // A config cannot have had that many versions.
  ({ refused }) => refused !== Number.MAX_SAFE_INTEGER + 1,
);

/** Parts of zod's own messages, such as `Too big: expected string to have <=256 characters`. */
const WORDS_OF_ZOD = /Too (?:big|small)|Invalid|expected|[<>]=/;

function titleOf({ path, refused }: Limit): string {
  const hasLength = typeof refused === "string" || Array.isArray(refused);
  return `${path.join(".")}: ${hasLength ? `length ${refused.length}` : String(refused)}`;
}

function putOf(spec: JobSpec): Extract<Command, { kind: "job-put" }> {
  return jobPut(spec.name, ...spec.services);
}

/** The command as another node receives it; null if that node refuses it. */
function forwarded(spec: JobSpec): Command | null {
  const request = { kind: "write", key: "k", command: putOf(spec) } as const;
  const message = decodeMessage(encodeMessage({ kind: "forward", id: 1, request, since: 0 }));
  return message?.kind === "forward" && message.request.kind === "write"
    ? message.request.command
    : null;
}

/**
 * Applies a job. Returns the job as it is read from a snapshot, and as it is read from a backup.
 */
function stored(spec: JobSpec): readonly (JobSpec | undefined)[] {
  const cluster = new TestCluster();
  for (const { name } of spec.services.flatMap(({ files }) => files)) {
    if (cluster.state.configs.has(name)) continue;
    cluster.apply({ kind: "config-put", name, data: "", ifVersion: null });
  }
  cluster.apply(putOf(spec));
  const snapshot = new SnapshotDecoder();
  for (const chunk of snapshotChunks(cluster.state.freeze())) snapshot.add(chunk);
  const backup = new BackupReader();
  const lines = [
    ...backupLines(cluster.state.freeze(), { index: 1, time: "", orchVersion: "" }, null),
  ];
  for (const line of lines) backup.add(line);
  backup.add(JSON.stringify({ lines: lines.length, sha256: "0".repeat(64) }));
  return [
    snapshot.finish().jobs.get(spec.name)?.spec,
    backup.finish().state.jobs.get(spec.name)?.spec,
  ];
}

/** The job as the state has it: with the versions of its configs, and its replicas' sharing. */
function pinned(spec: JobSpec): JobSpec {
  const services = spec.services.map((service) => ({
    ...service,
    files: service.files.map((file) => ({ ...file, version: 1 })),
  }));
  return withImpliedSharing(new TestCluster().state, { origin: null }, { ...spec, services });
}

function isRestorable(spec: JobSpec): boolean {
  const route = ROUTES.find(({ id }) => id === "restoreJob");
  const body = route?.body ?? null;
  return body !== null && problemOf(body, { spec, stopped: [], version: 1 }) === null;
}

test("every kind of limit is found in the schema", () => {
  const paths = LIMITS.map(({ path }) => path.join("."));
  expect(paths).toEqual(
    expect.arrayContaining([
      "name",
      "command",
      "ports",
      "volumes.0.name",
      "replicas",
      "stopGraceMs",
    ]),
  );
});

describe.each(LIMITS.map((limit) => [titleOf(limit), limit] as const))("%s", (_, limit) => {
  const { path, accepted, refused } = limit;
  const example = path[0] === "deadlineMs" || path[0] === "maxConcurrent" ? BATCH : EXAMPLE;

  test("the value before it is accepted on the whole way", () => {
    const service = withValueAt(example, path, accepted);
    const spec = jobSpec("shop", service);
    expect(forwarded(spec)).toEqual(putOf(spec));
    expect(stored(spec)).toEqual([pinned(spec), pinned(spec)]);
    expect(isRestorable(spec)).toBe(true);
    if (isUnset(limit, accepted) || path[0] === "forceUpdate") return;
    expect(parseText(composeText("shop", service))).toMatchObject({ kind: "parsed", spec });
  });

  test("it is refused everywhere", () => {
    const service = withValueAt(example, path, refused);
    const spec = jobSpec("shop", service);
    const { kind } = parseText(composeText("shop", service));
    const isIgnored = isUnset(limit, refused) || NOT_IN_COMPOSE.includes(path.join("."));
    expect(kind).toBe(isIgnored ? "parsed" : "invalid");
    expect(forwarded(spec)).toBeNull();
    expect(isRestorable(spec)).toBe(false);
  });

  test("the messages are in plain English, and name the place of the field", () => {
    const service = withValueAt(example, path, refused);
    expect(problemOf(serviceSchema, service)).not.toMatch(WORDS_OF_ZOD);
    const text = composeText("shop", service);
    const outcome = parseText(text);
    const problems = outcome.kind === "invalid" ? outcome.problems : [];
    expect(problems.map(({ message }) => message).join("\n")).not.toMatch(WORDS_OF_ZOD);
    const placeOfService = text.indexOf('{"image":') + 1;
    expect(problems.map(({ column }) => column)).not.toContain(placeOfService);
  });
});

function withVariable(characters: number): ServiceSpec {
  return withValueAt(EXAMPLE, ["environment", "MODE"], "x".repeat(characters));
}

test("a service may have 32 KiB, and not one character more", () => {
  const room = MAX_SERVICE_CHARACTERS - JSON.stringify(withVariable(0)).length;
  const largest = jobSpec("shop", withVariable(room));
  expect(parseText(composeText("shop", withVariable(room)))).toMatchObject({ spec: largest });
  expect(forwarded(largest)).toEqual(putOf(largest));
  expect(stored(largest)).toEqual([pinned(largest), pinned(largest)]);
  expect(isRestorable(largest)).toBe(true);
  expect(parseText(composeText("shop", withVariable(room + 1))).kind).toBe("invalid");
  expect(isRestorable(jobSpec("shop", withVariable(room + 1)))).toBe(false);
});
