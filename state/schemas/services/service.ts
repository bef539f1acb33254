import { z } from "zod";
import { protectionSchema } from "./protection.ts";
import { placementFields } from "../placement.ts";
import { canaryConfigSchema } from "./canary.ts";
import { countSchema } from "../ids.ts";
import {
  CONFIG_NAME,
  CONFIG_NAME_RULE,
  isIngressName,
  isJobSecretName,
  isLevel3Name,
  isLoginName,
  isPlainServiceName,
  isServiceName,
  NAME,
  NAME_RULE,
  PLAIN_SERVICE_NAME,
  SERVICE_NAME,
  SERVICE_NAME_RULE,
  VARIABLE_NAME,
} from "../../names.ts";
import { pathText } from "../data-of.ts";
import { MAX_ROUTES, routeSchema } from "../ingress/ingress.ts";
import { networkSchema } from "../overlay/network.ts";
import { scheduleSchema } from "./batch.ts";
import { demandFields } from "./device.ts";
import { optionsSchema, sizeMib } from "./options.ts";
import { keySchema, textSchema as text } from "../text.ts";
import { primariesOf } from "./sidecar.ts";
import { imagePinSchema, imageSchema, pullPolicySchema } from "./image.ts";
import { swarmFields } from "../swarm/swarm.ts";
import { folderSchema, mountTargetSchema, pathSchema, seedSchema, volumeSchema } from "./mount.ts";
import { portNumberSchema, protocolSchema } from "../ip.ts";
import { since } from "../levels.ts";

/*
 * These schemas describe what a user may ask for. The Compose reader, the API, the messages between
 * nodes, snapshots and backups all use these schemas. So if one of them accepts a service, the
 * others accept it too.
 */

/** The maximum number of words in a command or an entrypoint. */
export const MAX_WORDS = 1000;
/**
 * Servers for voice, video and FTP publish ranges of some thousand ports. Every node opens sockets
 * and has firewall entries for each port, and every task lists them.
 */
export const MAX_PORTS = 4096;
/** The limit on ports at feature level 1. A service with more ports has a wide range. */
export const MAX_NARROW_PORTS = 256;
/** The ports of all replicas with a wide range. A worker may get them all in one message. */
const MAX_WIDE_TASK_PORTS = 3 * MAX_PORTS;
export const MAX_VOLUMES = 100;
/** The maximum number of configs and secrets in one service. */
export const MAX_FILES = 100;
/** The largest id of a user or group that Linux has. */
export const MAX_OWNER_ID = 4_294_967_294;
export const MAX_DEPENDENCIES = 100;
export const MAX_NETWORKS = 100;
export const MAX_REPLICAS = 100_000;
/** The largest amount of CPU that a service may ask for: 10,000 CPUs. */
export const MAX_CPU_MILLI = 10_000_000;
/** Docker refuses a smaller memory limit. */
export const MIN_MEMORY_LIMIT_MIB = 6;
/** Stacks use the delay between restarts to run a task once a week or a month. */
export const MAX_RESTART_MS: number = 365 * 86_400_000;
/** The limit of all other durations of a service: one day. */
export const MAX_DURATION_MS = 86_400_000;
export const MAX_RESTARTS = 1_000_000;
/**
 * The maximum length of a service as JSON. A worker receives its assignments in one message, which
 * has room for hundreds of tasks with a service of this size.
 */
export const MAX_SERVICE_CHARACTERS: number = 32 * 1024;

const IP_ADDRESS =
  /^(?:(?:\d|[1-9]\d|1\d\d|2[0-4]\d|25[0-5])(?:\.(?:\d|[1-9]\d|1\d\d|2[0-4]\d|25[0-5])){3}|[0-9a-fA-F]{0,4}(?::[0-9a-fA-F]{0,4}){2,7})$/;

/** The name of a job or a config. */
export const nameSchema = z.string().regex(NAME, NAME_RULE);
export const serviceNameSchema = z.union(
  [
    z.string().regex(PLAIN_SERVICE_NAME).refine(isPlainServiceName),
    z.string().regex(SERVICE_NAME).refine(isServiceName),
  ],
  SERVICE_NAME_RULE,
);
export const configNameSchema = z.string().regex(CONFIG_NAME, CONFIG_NAME_RULE);
/** The name of a config, secret or login in the state. */
export const storedNameSchema = z.union(
  [
    z.string().refine((name) => CONFIG_NAME.test(name) || isLoginName(name)),
    z.string().refine(isIngressName),
    z.string().refine(isLevel3Name),
    since(5, z.string().refine(isJobSecretName)),
  ],
  CONFIG_NAME_RULE,
);
export const addressSchema = z.string().regex(IP_ADDRESS, "must be an IP address");
const cpuMilli = z.int().min(0).max(MAX_CPU_MILLI);
export const durationSchema = z.int().min(0).max(MAX_DURATION_MS);

export const driverSchema = z.enum(["docker", "process", "memory"]);

/** Amounts of resources as integers: CPU in thousandths of a CPU, memory and disk in MiB. */
export const resourcesSchema = z.strictObject({
  cpuMilli,
  memoryMib: sizeMib,
  diskMib: sizeMib,
});

export const portSchema = z.strictObject({
  container: portNumberSchema,
  /** Null means that the scheduler chooses a port from the node's port range. */
  host: portNumberSchema.nullable(),
  /** If `host` is null, the scheduler takes the first free port of this range instead. */
  hostRange: z.strictObject({ first: portNumberSchema, last: portNumberSchema }).optional(),
  protocol: protocolSchema,
  /** The address on which the port listens. Absent means the node's publish address. */
  address: addressSchema.optional(),
  /** Set in a submission if the file names all addresses, which overrides a default binding. */
  isWildcard: since(5, z.literal(true).optional()),
  /** If set, only the node of the task answers the port. */
  mode: z.literal("host").optional(),
});

const ownerIdSchema = z.int().min(0).max(MAX_OWNER_ID);

/** A config or secret that the container sees as a read-only file or folder. */
export const fileSchema = z.strictObject({
  kind: z.enum(["config", "secret"]),
  /** Whether a user manages the config or secret. Otherwise it came with the job. */
  external: z.boolean(),
  name: configNameSchema,
  /**
   * In a submitted job, 0 means the newest version. The replicated state puts the number of that
   * version here, so a task always has exactly one version.
   */
  version: countSchema,
  /** Whether the content is a packed folder. See lib/bytes/packed-folder.ts. */
  isFolder: z.boolean(),
  target: mountTargetSchema,
  uid: ownerIdSchema,
  gid: ownerIdSchema,
  mode: z.int().min(0).max(0o7777),
});

export const restartSchema = z.strictObject({
  condition: z.enum(["none", "on-failure", "any"]),
  /** The wait before the first restart. It doubles with each further restart, up to a minute. */
  delayMs: countSchema.max(MAX_RESTART_MS),
  /** The maximum number of restarts in a row. Null means that there is no limit. */
  maxAttempts: z.int().min(0).max(MAX_RESTARTS).nullable(),
  /** An attempt that ran for this long counts as successful and resets the count and the delay. */
  windowMs: countSchema.max(MAX_RESTART_MS),
});

/**
 * What happens when a task's node cannot be reached, although the task may still run there.
 *
 * - `at-least-one`: another task replaces it immediately. When the node is back, the older task is
 *   kept and the replacement is stopped.
 * - `at-most-one`: the node's worker stops the task when its lease expires. The replacement starts
 *   only when the task has surely ended. See decision 0026.
 */
export const partitionSchema = z.enum(["at-least-one", "at-most-one"]);

const checkMs = durationSchema.nullable();

/**
 * How the engine finds out whether a container works. Each part that is null or 0 comes from the
 * image, or else from the engine's defaults.
 */
export const healthSchema = z.strictObject({
  /**
   * The command of the check: `CMD` and its words, or `CMD-SHELL` and a line for the container's
   * shell. Only `NONE` turns off the image's own check.
   */
  test: z.array(text).min(1).max(MAX_WORDS).nullable(),
  intervalMs: checkMs,
  timeoutMs: checkMs,
  /** How many checks in a row must fail until the container counts as unhealthy. */
  retries: z.int().min(0).max(MAX_RESTARTS).nullable(),
  /** Failures within this time after the start do not count. */
  startPeriodMs: checkMs,
  /** The interval during the start period. */
  startIntervalMs: checkMs,
});

/** Each active check starts a process, so a shorter interval would keep the machine busy. */
export const MIN_ACTIVE_MS = 100;

/** The command that picks the tasks behind a service's name. `test` is as in `healthSchema`. */
export const activeCheckSchema = z.strictObject({
  test: z.array(text).min(2).max(MAX_WORDS),
  intervalMs: durationSchema.min(MIN_ACTIVE_MS),
  timeoutMs: durationSchema.min(MIN_ACTIVE_MS),
});

/** A service that another one waits for before it starts. */
export const dependencySchema = z.strictObject({
  service: serviceNameSchema,
  /** `completed`: the service must have ended with exit code 0. */
  condition: z.enum(["started", "healthy", "completed"]),
  /** If false, a service that is missing, was stopped or has failed is not waited for. */
  isRequired: z.boolean(),
  /** Whether an update of the dependency also restarts the dependent service. */
  restarts: z.boolean(),
});

/** The fields of a service that a worker passes to its engine unchanged. */
export const containerFields = {
  /** Null means that the task has no image and runs as a process on the node. */
  image: imageSchema.nullable(),
  pull: pullPolicySchema.optional(),
  /** The replicated state sets this. Absent if the tag was not resolved. */
  imagePin: imagePinSchema.optional(),
  /** Null means that the image's own entrypoint is used. */
  entrypoint: z.array(text).max(MAX_WORDS).nullable(),
  /** Null means that the image's own command is used. */
  command: z.array(text).max(MAX_WORDS).nullable(),
  environment: z.record(z.string().regex(VARIABLE_NAME, "must not be empty or contain ="), text),
  /**
   * Null means the image's own working directory, or the task's own folder under the process
   * driver.
   */
  workingDir: pathSchema.nullable(),
  volumes: z.array(volumeSchema).max(MAX_VOLUMES),
  files: z.array(fileSchema).max(MAX_FILES),
  /** What the engine enforces. Null means that there is no limit. */
  limits: z.strictObject({
    cpuMilli: cpuMilli.min(1).nullable(),
    memoryMib: sizeMib.min(MIN_MEMORY_LIMIT_MIB).nullable(),
  }),
  /** How long the container may take to end when it is stopped. Then it is killed. */
  stopGraceMs: durationSchema,
  options: optionsSchema,
  /**
   * The networks that the containers join, the main one first. Absent means only the usual default
   * network, unless the option `networkMode` is set.
   */
  networks: z.array(networkSchema).min(1).max(MAX_NETWORKS).optional(),
  /** If set, a mount of the engine's socket leads to the Docker API of the whole cluster. */
  dockerApi: z.literal("swarm").optional(),
  /** Null means that the image's own health check is used, if it has one. */
  health: healthSchema.nullable(),
  /** Set if this is a one-off command. It names the service that the command runs like. */
  oneOff: z.strictObject({ job: nameSchema, service: serviceNameSchema }).optional(),
  folders: z.array(folderSchema).min(1).max(MAX_VOLUMES).optional(),
};

function portList<Item extends z.ZodType>(item: Item): z.ZodUnion<readonly z.ZodArray<Item>[]> {
  const list = z.array(item);
  return z.union([list.max(MAX_NARROW_PORTS), list.max(MAX_PORTS)], {
    // By itself, a union says only that the input is invalid.
    error: ({ errors }) => {
      const { path = [], message = "" } = errors?.at(-1)?.[0] ?? {};
      return path.length === 0 ? message : `${pathText(path)}: ${message}`;
    },
  });
}

/**
 * `update_config` or `rollback_config`. state/jobs/rollout.ts has the defaults of absent fields.
 */
const rolloutConfigSchema = z.strictObject({
  /** How many slots are replaced at the same time. 0 means all. */
  parallelism: countSchema.max(100_000).optional(),
  delayMs: durationSchema.optional(),
  monitorMs: durationSchema.optional(),
  failureAction: z.enum(["pause", "continue", "rollback"]).optional(),
  maxFailureRatio: z.number().min(0).max(1).optional(),
  order: z.enum(["stop-first", "start-first"]).optional(),
});

/** The fields of a service that say how its tasks are replaced. */
const rolloutFields = {
  update: rolloutConfigSchema.optional(),
  rollback: rolloutConfigSchema.optional(),
  /** A new task of a rollout has failed if it is not up this long after it was free to start. */
  progressDeadlineMs: durationSchema.min(1).optional(),
};

export const seedsSchema = z.array(seedSchema).min(1).max(MAX_VOLUMES).optional();

const fields = z.strictObject({
  name: serviceNameSchema,
  /** In Compose: the modes `replicated`, `global`, `replicated-job` and `global-job`. */
  type: z.enum(["service", "system", "batch", "system-batch"]),
  schedule: scheduleSchema.optional(),
  /** How long the work of a batch service may take, with all waits and retries. */
  deadlineMs: durationSchema.min(1).optional(),
  /** How many tasks of a batch service may exist at the same time. Absent means all. */
  maxConcurrent: z.int().min(1).max(MAX_REPLICAS).optional(),
  ...containerFields,
  /**
   * The driver that the service needs. Null means `docker` if the service has an image, otherwise
   * `process`.
   */
  driver: driverSchema.nullable(),
  ports: portList(portSchema),
  /** If set, the names of the service lead to its tasks instead of one service address. */
  endpointMode: z.literal("dnsrr").optional(),
  /**
   * The replicated state sets this if the service uses the overlay. A process has no `address`.
   * `ports` has the number at which every node answers each port, or null if only one node does.
   * `morePorts` has a further number of each range of host ports for each further replica.
   */
  overlay: z
    .strictObject({
      address: z.ipv4().nullable(),
      ports: portList(portNumberSchema.nullable()),
      morePorts: since(
        5,
        z
          .array(
            z.strictObject({
              host: portNumberSchema,
              container: portNumberSchema,
              protocol: protocolSchema,
            }),
          )
          .max(MAX_NARROW_PORTS)
          .optional(),
      ),
    })
    .optional(),
  replicas: z.int().min(0).max(MAX_REPLICAS),
  /** The resources that the scheduler subtracts from a node's capacity for each task. */
  reservations: resourcesSchema,
  ...demandFields,
  restart: restartSchema,
  ...rolloutFields,
  ...placementFields,
  ...swarmFields,
  partition: partitionSchema,
  /** How long a slot waits for its lost node or engine before it gets a task elsewhere. */
  replaceAfterMs: durationSchema.min(1).optional(),
  /** Absent means that only `orch rebalance` moves tasks to emptier nodes. */
  rebalance: z.enum(["off", "auto"]).optional(),
  /**
   * Metadata about the service for other programs, such as a proxy. Absent if there are no labels.
   * Container labels are separate, in `options`.
   */
  labels: z.record(keySchema, text).optional(),
  /** The services that must have started, or ended, before this one starts. */
  dependsOn: z.array(dependencySchema).max(MAX_DEPENDENCIES),
  /** The requests that the ingress sends to the service. */
  routes: z.array(routeSchema).min(1).max(MAX_ROUTES).optional(),
  seeds: seedsSchema,
  protection: z
    .array(protectionSchema)
    .min(1)
    .max(MAX_VOLUMES + 1)
    .optional(),
  active: activeCheckSchema.optional(),
  /** `recover: empty`: a replica whose node is down for this long starts without its data. */
  startsEmptyAfterMs: countSchema.optional(),
  canary: canaryConfigSchema.optional(),
  /** The command that judges a restored backup. It is written like `test` in `healthSchema`. */
  verify: activeCheckSchema.shape.test.optional(),
  /** `tied: false`: any machine has what the service needs of one. See state/data/ties.ts. */
  isUntied: since(5, z.literal(true).optional()),
});

type Fields = z.infer<typeof fields>;

export const serviceSchema = fields.superRefine((service, context) => {
  for (const [path, message] of problemsOf(service)) {
    context.addIssue({ code: "custom", path: [...path], message });
  }
});

/** A wide range of ports does not count, because it has limits of its own. */
export function isTooLarge(service: { readonly ports: readonly unknown[] }): boolean {
  const ports = service.ports.length > MAX_NARROW_PORTS ? [] : service.ports;
  return JSON.stringify({ ...service, ports, overlay: undefined }).length > MAX_SERVICE_CHARACTERS;
}

/** Yields what is wrong with the combination of the fields. Each single field is already valid. */
function* problemsOf(
  service: Fields,
): Generator<readonly [path: readonly (string | number)[], message: string]> {
  const { image, driver, entrypoint, command, volumes, files } = service;
  const { reservations, limits } = service;
  if (image === null) {
    const words = (entrypoint?.length ?? 0) + (command?.length ?? 0);
    if (words === 0) yield [["image"], "must be given unless there is a command"];
    if (driver === "docker") yield [["driver"], "must not be docker without an image"];
    if (volumes.length > 0) yield [["volumes"], "must be empty without an image"];
    const [option] = Object.keys(service.options).filter(
      (name) => name !== "user" && name !== "deviceRequests",
    );
    if (option !== undefined) yield [["options", option], "must not be given without an image"];
    if (service.networks !== undefined) yield [["networks"], "must not be given without an image"];
  } else if (driver === "process") {
    yield [["driver"], "must not be process with an image"];
  }
  for (const resource of ["cpuMilli", "memoryMib"] as const) {
    if (reservations[resource] > (limits[resource] ?? Infinity)) {
      yield [["reservations", resource], "must not be above the limit"];
    }
  }
  const kind = service.health?.test?.[0];
  if (kind !== undefined && !["NONE", "CMD", "CMD-SHELL"].includes(kind)) {
    yield [["health", "test", 0], "must be NONE, CMD or CMD-SHELL"];
  }
  if (service.active !== undefined && !["CMD", "CMD-SHELL"].includes(service.active.test[0] ?? ""))
    yield [["active", "test", 0], "must be CMD or CMD-SHELL"];
  for (const name of primariesOf(service.options)) {
    if (!service.dependsOn.some((each) => each.service === name && each.isRequired))
      yield [
        ["dependsOn"],
        `must have ${name} as required, because the service uses its container`,
      ];
  }
  const waitsTwice = duplicateOf(service.dependsOn.map((dependency) => dependency.service));
  if (waitsTwice !== null) yield [["dependsOn", waitsTwice], "must not be listed twice"];
  const targets = volumes.map(({ target }) => target.replace(/\/+$/, ""));
  const mounted = duplicateOf(targets);
  if (mounted !== null) yield [["volumes", mounted, "target"], "must not be mounted twice"];
  const covered = duplicateOf([...targets, ...files.map(({ target }) => target)]);
  if (covered !== null && covered >= targets.length)
    yield [["files", covered - targets.length, "target"], "must not be mounted twice"];
  const taken = [...targets, ...files.map(({ target }) => target)];
  const copied = duplicateOf([...taken, ...(service.folders ?? []).map(({ target }) => target)]);
  if (copied !== null && copied >= taken.length)
    yield [["folders", copied - taken.length, "target"], "must not be mounted twice"];
  if (service.networks !== undefined && service.options.networkMode !== undefined)
    yield [["networks"], "must not be given together with the option networkMode"];
  const joined = duplicateOf((service.networks ?? []).map(({ name }) => name));
  if (joined !== null) yield [["networks", joined], "must not be joined twice"];
  yield* portProblems(service);
  if (isTooLarge(service)) {
    yield [[], "must not be larger than 32 KiB: put large values into a config or a volume"];
  }
}

function* portProblems({ ports, replicas }: Fields): ReturnType<typeof problemsOf> {
  const onAll = new Set(
    ports.flatMap(({ host, protocol, address }) => (address ? [] : `${host}/${protocol}`)),
  );
  const published = duplicateOf(
    ports.map(({ host, container, protocol, address }) => {
      if (host === null) return `${container}/${protocol}`;
      return `host ${host}/${protocol} ${onAll.has(`${host}/${protocol}`) ? "" : address}`;
    }),
  );
  if (published !== null) yield [["ports", published], "must not be published twice"];
  if (ports.length <= MAX_NARROW_PORTS) return;
  // The search for free ports takes quadratic time.
  if (ports.filter(({ host }) => host === null).length > MAX_NARROW_PORTS)
    yield [["ports"], `must have at most ${MAX_NARROW_PORTS} without a fixed host port`];
  const most = Math.floor(MAX_WIDE_TASK_PORTS / ports.length);
  if (replicas > most) yield [["replicas"], `must be at most ${most} with ${ports.length} ports`];
}

/**
 * Returns the index of the first text that is equal to an earlier one, or null if all texts differ.
 */
export function duplicateOf(texts: readonly string[]): number | null {
  if (texts.length < 2) return null;
  const seen = new Set<string>();
  for (const [index, each] of texts.entries()) {
    if (seen.has(each)) return index;
    seen.add(each);
  }
  return null;
}
