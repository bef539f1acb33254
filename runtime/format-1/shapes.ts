import { z } from "zod";

/*
 * What the release with data format 1 stored. These shapes are frozen, so they use none of today's
 * schemas. That release has already checked the values.
 */

const text = z.string();
const number = z.number();
const texts = z.record(text, text);
const words = z.array(text).nullable();
const protocol = z.enum(["tcp", "udp"]);
const resources = z.object({ cpuMilli: number, memoryMib: number, diskMib: number });
const taskPort = z.object({ container: number, host: number, protocol });
const desired = z.enum(["running", "stopped"]);
const restart = z.object({
  condition: z.enum(["none", "on-failure", "any"]),
  delayMs: number,
  maxAttempts: number.nullable(),
  windowMs: number,
});

/** A task goes through these states in this order, and may skip some. */
export const LIVE_STATES = [
  "pending",
  "assigned",
  "preparing",
  "starting",
  "running",
  "stopping",
] as const;
const ENDS = ["complete", "failed", "stopped", "lost", "rejected", "orphaned"] as const;
const taskState = z.enum([...LIVE_STATES, ...ENDS]);

const volume = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("named"), name: text, target: text, readOnly: z.boolean() }),
  z.object({ kind: z.literal("bind"), source: text, target: text, readOnly: z.boolean() }),
  z.object({ kind: z.literal("tmpfs"), target: text, sizeMib: number.nullable() }),
]);

const program = z.object({
  image: text.nullable(),
  entrypoint: words,
  command: words,
  environment: texts,
  workingDir: text.nullable(),
  volumes: z.array(volume),
  limits: z.object({ cpuMilli: number.nullable(), memoryMib: number.nullable() }),
});

export const serviceShape = program.extend({
  name: text,
  type: z.literal("service"),
  driver: text.nullable(),
  ports: z.array(z.object({ container: number, host: number.nullable(), protocol })),
  replicas: number,
  reservations: resources,
  restart,
  constraints: z.array(z.object({ attribute: text, operator: text, value: text })),
  stopGraceMs: number,
  partition: z.enum(["at-least-one", "at-most-one"]),
});

const jobSpec = z.object({ name: text, services: z.array(serviceShape) });
const times = { createdAtMs: number, updatedAtMs: number, modifiedIndex: number };

/** A job in a snapshot, which refers to services by their numbers. */
export const jobShape = z.object({
  name: text,
  version: number,
  spec: z.object({ services: z.array(number) }),
  stopped: z.array(text),
  serviceVersions: z.record(text, number),
  ...times,
});

export const configShape = z.object({ name: text, version: number, data: text, ...times });

const facts = z.object({
  name: text,
  addresses: z.array(text),
  datacenter: text,
  labels: texts,
  os: text,
  arch: text,
  resources,
  drivers: z.array(text),
  publishAddress: text,
  portRange: z.object({ first: number, last: number }),
  orchVersion: text,
  featureLevel: number,
  mayVote: z.boolean(),
  mayWork: z.boolean(),
});

export const nodeShape = facts.extend({
  id: text,
  raftId: number,
  liveness: z.enum(["ready", "down"]),
  livenessAtMs: number,
  livenessIndex: number,
  downs: number,
  leaving: z.boolean(),
  joinedAtMs: number,
  admittedIndex: number,
  modifiedIndex: number,
});

/** A snapshot has the values of a task as a list, in the order of these fields. */
export const taskShape = z.object({
  id: text,
  job: text,
  service: text,
  slot: number,
  version: number,
  spec: number,
  node: text.nullable(),
  /** Three values for each port. */
  ports: z
    .array(z.unknown())
    .transform((cells): unknown[] =>
      cells.flatMap((container, at) =>
        at % 3 === 0 ? { container, host: cells[at + 1], protocol: cells[at + 2] } : [],
      ),
    )
    .pipe(z.array(taskPort)),
  state: taskState,
  desired,
  healthy: z.boolean().nullable(),
  attempts: number,
  exitCode: number.nullable(),
  message: text,
  previous: text.nullable(),
  returnedIndex: number.nullable(),
  rejections: number,
  createdAtMs: number,
  startedAtMs: number.nullable(),
  finishedAtMs: number.nullable(),
  modifiedIndex: number,
});

/** The first chunk of a snapshot. */
export const clusterShape = z.object({
  clusterId: text,
  joinSecret: text,
  lastIndex: number,
  membersIndex: number,
  lastRaftId: number,
  featureLevel: number,
  configFloor: number,
  forgottenIndex: number,
  brakeReleasedIndex: number,
});

const report = taskShape
  .pick({ state: true, healthy: true, attempts: true, exitCode: true, message: true })
  .extend({ task: text, startedAtMs: number.nullable(), finishedAtMs: number.nullable() });

function kind<Kind extends string, Fields extends z.ZodRawShape>(
  name: Kind,
  fields: Fields,
): z.ZodObject<{ kind: z.ZodLiteral<Kind> } & Fields> {
  return z.object({ kind: z.literal(name), ...fields });
}

const step = z.discriminatedUnion("kind", [
  kind("create", {
    job: text,
    service: text,
    slot: number,
    version: number,
    previous: text.nullable(),
    rejections: number,
    node: text.nullable(),
    ports: z.array(taskPort),
    message: text,
  }),
  kind("assign", { task: text, node: text, ports: z.array(taskPort), message: text }),
  kind("explain", { task: text, message: text }),
  kind("stop", { task: text, message: text }),
  kind("forget", { task: text }),
]);

const ifVersion = number.nullable();

export const entryShape = z.object({
  command: z.discriminatedUnion("kind", [
    kind("cluster-init", { clusterId: text, joinSecret: text, featureLevel: number }),
    kind("cluster-recover", { clusterId: text, joinSecret: text, node: text }),
    kind("join-secret-put", { joinSecret: text }),
    kind("feature-level", { level: number }),
    kind("brake-release", {}),
    kind("node-admit", { node: text, facts }),
    kind("node-facts", { node: text, facts }),
    kind("node-liveness", {
      node: text,
      liveness: nodeShape.shape.liveness,
      claims: z.array(text),
    }),
    kind("node-leave", { node: text }),
    kind("node-remove", { node: text, force: z.boolean() }),
    kind("job-put", { spec: jobSpec, ifVersion }),
    kind("job-stop", { job: text, service: text.nullable() }),
    kind("job-restore", { spec: jobSpec, stopped: z.array(text), version: number }),
    kind("task-stop", { task: text }),
    kind("config-put", { name: text, data: text, ifVersion }),
    kind("config-remove", { name: text, ifVersion }),
    kind("config-restore", { name: text, data: text, version: number }),
    kind("plan", { steps: z.array(step) }),
    kind("task-reports", { node: text, reports: z.array(report) }),
  ]),
  timeMs: number,
  key: text.nullable(),
  since: number.nullable(),
});

export const identityShape = z.object({
  clusterId: text,
  node: text,
  raftId: number,
  peers: z.array(z.object({ id: text, raftId: number, addresses: z.array(text) })),
  joinSecret: text,
  door: z.object({ id: text, address: text }).optional(),
});

export const checkpointShape = z.object({
  assignments: z.array(
    z.object({
      task: text,
      desired,
      container: program.extend({
        task: text,
        slot: text,
        job: text,
        service: text,
        ports: z.array(taskPort),
        publishAddress: text,
      }),
      restart,
      stopGraceMs: number,
      leased: z.boolean(),
    }),
  ),
  reports: z.array(report),
  ending: z.array(z.object({ task: text, graceMs: number })),
});

export type Volume = z.infer<typeof volume>;
export type Service = z.infer<typeof serviceShape>;
export type Job = Omit<z.infer<typeof jobShape>, "spec"> & { services: readonly Service[] };
export type Task = Omit<z.infer<typeof taskShape>, "spec"> & { spec: Service };
export type Node = z.infer<typeof nodeShape>;
export type Config = z.infer<typeof configShape>;
export type Cluster = z.infer<typeof clusterShape>;
export type Step = z.infer<typeof step>;
export type Envelope = z.infer<typeof entryShape>;
export type Checkpoint = z.infer<typeof checkpointShape>;
export type CommandOf<Kind> = Extract<Envelope["command"], { kind: Kind }>;
