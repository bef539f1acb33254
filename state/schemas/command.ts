import { z } from "zod";
import { confinementSchema } from "./services/mount.ts";
import { composeFindingsSchema, takeOverStepSchema } from "./data/take-over.ts";
import { canarySchema } from "./services/canary.ts";
import { dataOwnCommands, dataUserCommands } from "./data/operation.ts";
import { deploymentFailureSchema } from "./jobs/deployment.ts";
import { configLabelsSchema } from "./cluster.ts";
import { newNetworkSchema } from "./overlay/network.ts";
import { decisionOrTieSchema } from "./tasks/decision.ts";
import { countSchema, nodeIdSchema, taskIdSchema } from "./ids.ts";
import {
  foundPathsSchema,
  jobSpecSchema,
  originSchema,
  restoredVersionSchema,
} from "./jobs/job.ts";
import { releaseAnswersSchema } from "./ingress/answers.ts";
import { moveFailureSchema } from "./tasks/move.ts";
import {
  addressesSchema,
  labelChangeSchema,
  nodeFactsSchema,
  nodeTitleSchema,
  roleSchema,
} from "./nodes/node.ts";
import { volumeRecordSchema } from "./data/volume.ts";
import { timetableSchema } from "./services/batch.ts";
import { claimSchema } from "./services/device.ts";
import { type Outline, outlineOf } from "./outline.ts";
import { rangeSchema } from "./overlay/overlay.ts";
import { reasonSchema } from "./tasks/reason.ts";
import { containerFields, MAX_REPLICAS, nameSchema, serviceSchema } from "./services/service.ts";
import { stampSchema as stamp } from "./jobs/stamp.ts";
import { taskPortSchema, taskReportSchema } from "./tasks/task.ts";
import { resolvedImageSchema } from "./services/image.ts";
import { rolloutFailureSchema, stepFailureSchema } from "./jobs/rollout.ts";
import { notifyCommandSchema, receiverUserCommands } from "./receiver.ts";
import { tokenUserCommands } from "./access/token.ts";
import { rebootStepSchema, rebootTermsSchema } from "./nodes/reboot.ts";
import { keyRotateSchema, sealingStepSchema } from "./access/keys.ts";
import { degradationSchema, degradedPolicySchema } from "./nodes/degradation.ts";
import {
  clonePlanSchema,
  cloneStepSchema,
  cloneUserCommands,
  isolationSchema,
} from "./data/clone.ts";
import { since } from "./levels.ts";
import { gitCommands } from "./git/repository.ts";

/** Set if the tasks later go on in their containers, as under Docker Compose. */
const keepsContainers = since(5, z.literal(true)).optional();
const text = z.string();
const slotNumber = z.int();
/**
 * The version that the job or config must have for the command to succeed. 0 means that it must not
 * exist yet. Null means that any version is accepted.
 */
const ifVersion = countSchema.nullable();

/** Absent means that the labels stay as they are. */
const labels = configLabelsSchema.optional();
/** `data` is base64url without padding. The data of a secret is sealed. */
const put = { name: text, data: text, ifVersion, labels };
const restored = { name: text, data: text, version: restoredVersionSchema, labels };

/** The content of a config or secret that comes with a job. */
export const contentSchema = z.object({
  kind: z.enum(["config", "secret"]),
  name: text,
  data: text,
});
/** Missing if the job brings no configs and secrets of its own. */
const contents = z.array(contentSchema).optional();

export const planActionSchema = z.discriminatedUnion("kind", [
  /**
   * Creates a task for a slot. If `node` is given, the task is placed there. Otherwise it is
   * pending, and `reason` says why.
   */
  z.object({
    kind: z.literal("create"),
    job: text,
    service: text,
    slot: slotNumber,
    version: countSchema,
    previous: taskIdSchema.nullable(),
    rejections: countSchema,
    /** Set if the task starts while `previous` still runs. */
    isSuccessor: z.literal(true).optional(),
    isCheck: z.literal(true).optional(),
    decision: decisionOrTieSchema.optional(),
    node: nodeIdSchema.nullable(),
    ports: z.array(taskPortSchema),
    reason: reasonSchema,
  }),
  /** Begins or ends runs of a schedule. `jobIndex`: the `modifiedIndex` that the job must have. */
  z.object({
    kind: z.literal("timetable"),
    timetable: timetableSchema,
    jobIndex: countSchema,
    message: text,
  }),
  /** Places a pending task. */
  z.object({
    kind: z.literal("assign"),
    decision: decisionOrTieSchema.optional(),
    task: taskIdSchema,
    node: nodeIdSchema,
    ports: z.array(taskPortSchema),
    reason: reasonSchema,
  }),
  /** Sets or clears the claim of a pending task, and preempts the `victims` for it. */
  z.object({
    kind: z.literal("claim"),
    task: taskIdSchema,
    claim: claimSchema.nullable(),
    victims: z.array(taskIdSchema),
  }),
  /** Changes the reason why a task is pending. */
  z.object({ kind: z.literal("explain"), task: taskIdSchema, reason: reasonSchema }),
  z.object({ kind: z.literal("stop"), task: taskIdSchema, reason: reasonSchema }),
  /**
   * Marks a task to be replaced on another node, in its own version. The service's update rules say
   * when and how. The task stays while no other node fits. The `reason` null clears the mark.
   */
  z.object({ kind: z.literal("move"), task: taskIdSchema, reason: reasonSchema.nullable() }),
  /** Records that this replacement of a moving task cannot run. */
  z.object({ kind: z.literal("move-failed"), task: taskIdSchema, failure: moveFailureSchema }),
  /** Lets a task on trial count, unless it has restarted, and stops the task that it replaces. */
  z.object({
    kind: z.literal("promote"),
    task: taskIdSchema,
    version: countSchema,
    attempts: countSchema,
  }),
  /** Stops a task to replace it, if `promised` tasks of its service are still healthy then. */
  z.object({
    kind: z.literal("retire"),
    task: taskIdSchema,
    version: countSchema,
    promised: countSchema,
  }),
  /** Begins or ends the rollout of a service with this many `slots`, or records a finding in it. */
  z.object({
    kind: z.literal("rollout"),
    job: text,
    service: text,
    version: countSchema,
    slots: countSchema,
    step: z.union([z.enum(["done", "pause", "begin"]), rolloutFailureSchema, releaseAnswersSchema]),
  }),
  z.object({
    kind: z.literal("canary"),
    job: text,
    service: text,
    version: countSchema,
    canary: canarySchema,
  }),
  /** Records that a step has failed for good, and fails the rollouts that wait for it. */
  z.object({ kind: z.literal("step-failed"), job: text, failure: stepFailureSchema }),
  /** Gives up a task whose engine has stopped answering, so that its slot gets another one. */
  z.object({ kind: z.literal("lose"), task: taskIdSchema, reason: reasonSchema }),
  /** Lets a task start, because the services that it depends on are ready. */
  z.object({ kind: z.literal("release"), task: taskIdSchema, reason: reasonSchema }),
  /** Removes the record of an ended task that no later decision needs. */
  z.object({ kind: z.literal("forget"), task: taskIdSchema }),
  /** Removes the job of a one-off command, if it still has this `modifiedIndex`. */
  z.object({ kind: z.literal("expire"), job: text, jobIndex: countSchema }),
]);

/**
 * Creates or updates a job. If a client guessed its name, an existing job is updated only if it
 * came from the same `origin`.
 */
export const jobPutSchema = z.object({
  kind: z.literal("job-put"),
  /** The submitter, on whose machine `orch run` ran. It has the job's new relative paths. */
  caller: nodeIdSchema.optional(),
  spec: jobSpecSchema,
  ifVersion,
  origin: originSchema.nullable(),
  isNameGuessed: z.boolean(),
  /** The services to deploy. The job's other services stay as they are. */
  only: z.array(text.max(256)).min(1).optional(),
  images: z.array(resolvedImageSchema).optional(),
  paths: foundPathsSchema,
  compose: composeFindingsSchema.optional(),
  /** Set if the user lets this release go on without a snapshot. */
  skipsSnapshot: since(5, z.literal(true).optional()),
  /** The version that the secret with the job's variables must have. 0 stands for none. */
  ifVariables: since(5, countSchema.optional()),
  contents,
  stamp,
});

/** How a one-off command differs from its service. Null means that it does not. */
export const oneOffWishSchema = z.object({
  entrypoint: containerFields.entrypoint,
  command: containerFields.command,
  environment: containerFields.environment,
  workingDir: containerFields.workingDir,
  user: text.min(1).nullable(),
  hasTerminal: z.boolean(),
});

const availability = z.enum(["active", "cordoned", "draining", "forced"]);

/** The number of replicas, by the name of the service. */
export const replicaCountsSchema = z.record(text.max(256), countSchema.max(MAX_REPLICAS));

export const jobScaleSchema = z.object({
  kind: z.literal("job-scale"),
  job: text,
  replicas: replicaCountsSchema,
  ifVersion,
  stamp,
});

export const jobRollbackSchema = z.object({
  kind: z.literal("job-rollback"),
  job: text,
  to: countSchema.nullable(),
  ifVersion,
  stamp,
});

/**
 * The commands that users may send, through any node. Names and ids of existing things can be any
 * text here. So a user who mistypes one gets the answer `not-found`. With a stricter schema, the
 * message would be invalid and get no answer.
 */
export const userCommandSchema = z.discriminatedUnion("kind", [
  jobPutSchema,
  /** Stops a job (`service` null) or one of its services. */
  z.object({ kind: z.literal("job-stop"), job: text, service: text.nullable(), keepsContainers }),
  /** Lets a stopped job (`service` null) or one of its stopped services run again, as it was. */
  z.object({ kind: z.literal("job-start"), job: text, service: text.nullable(), stamp }),
  /**
   * Removes a job with its tasks and their containers. If the job was not stopped, the command is
   * refused unless `force` is set, which stops the job first. `ignoresCompose` removes it even if
   * Compose would then find files from before its mirror.
   */
  z.object({
    kind: z.literal("job-remove"),
    job: text,
    force: z.boolean(),
    ignoresCompose: since(5, z.literal(true).optional()),
  }),
  /**
   * Creates a job from a backup, with its version and its stopped services. Refused if a job with
   * this name exists, unless it is the same job and was stopped.
   */
  z.object({
    kind: z.literal("job-restore"),
    spec: jobSpecSchema,
    stopped: z.array(text),
    version: restoredVersionSchema,
    origin: originSchema.nullable(),
    /** Where the job's data was when the backup was made. */
    volumes: z.array(volumeRecordSchema).optional(),
    /** Set if the job comes back isolated, and may do only this. */
    isolation: isolationSchema.optional(),
    /** A name that a rename connects with this job. */
    otherName: since(5, text.optional()),
    confinement: confinementSchema.optional(),
    contents,
    stamp,
  }),
  jobScaleSchema,
  /** Replaces the tasks of a job (`service` null) or of one of its services in a rollout. */
  z.object({
    kind: z.literal("job-restart"),
    job: text,
    service: text.nullable(),
    keepsContainers,
    ifVersion,
    stamp,
  }),
  /** Returns to an earlier version. `to` null: the newest that differs and has not failed. */
  jobRollbackSchema,
  /** Creates a service (`ifIndex` 0), or updates it if its record has this `modifiedIndex`. */
  z.object({
    kind: z.literal("service-put"),
    /** If set, a stopped service is not started. */
    staysStopped: z.literal(true).optional(),
    job: nameSchema,
    service: serviceSchema,
    ifIndex: countSchema,
    /** The created networks that the service joins. They must still exist. */
    ifNetworks: z.array(text).optional(),
    images: z.array(resolvedImageSchema).optional(),
    /** The secret with the client's login to the registry. It is stored only with the service. */
    login: z.object({ name: put.name, data: put.data }).optional(),
    paths: foundPathsSchema,
  }),
  /** Returns to the previous spec in the record of a service. */
  z.object({ kind: z.literal("service-rollback"), job: text, service: text, ifIndex: countSchema }),
  /** Removes a service. `createdVersion` protects a later service of the same name. */
  z.object({
    kind: z.literal("service-remove"),
    job: text,
    service: text,
    createdVersion: countSchema,
  }),
  /** Stops one task. Its slot runs again, whatever the restart policy says. */
  z.object({
    kind: z.literal("task-restart"),
    task: text.brand<"task">(),
    /** Absent if a user asks for it. */
    cause: z.literal("relay-ended").optional(),
    keepsContainers,
  }),
  /** Stops one task. Its slot gets a new task if the service still needs it. */
  z.object({ kind: z.literal("task-stop"), task: text.brand<"task">() }),
  /** Records which node has the data of one slot of a volume. */
  z.object({
    kind: z.literal("volume-adopt"),
    volume: text,
    slot: slotNumber,
    job: text,
    node: text.brand<"node">(),
  }),
  /** Forgets where the data of one slot of a volume is, or of all its slots if `slot` is null. */
  z.object({
    kind: z.literal("volume-forget"),
    /** If set, the volumes of this name that were found on other nodes become outdated data. */
    ignoreFound: z.literal(true).optional(),
    volume: text,
    slot: slotNumber.nullable(),
  }),
  /** Forgets one slot's data if it is still expected on `node`, whose engine has removed it. */
  z.object({ kind: z.literal("volume-gone"), volume: text, slot: slotNumber, node: nodeIdSchema }),
  ...dataUserCommands,
  ...cloneUserCommands,
  /** Only the manager's node sends this, because it can seal the secrets under the new name. */
  z.object({
    kind: z.literal("clone-create"),
    plan: clonePlanSchema,
    spec: jobSpecSchema,
    contents,
    stamp,
  }),
  ...receiverUserCommands,
  ...gitCommands,
  /** Changes nothing but the events. `how` is the message. */
  since(5, z.object({ kind: z.literal("task-enter"), task: text.brand<"task">(), how: text })),
  keyRotateSchema,
  ...tokenUserCommands,
  z.object({ kind: z.literal("config-put"), ...put }),
  z.object({ kind: z.literal("config-remove"), name: text, ifVersion }),
  /**
   * Creates a config from a backup, with its version. Refused if a config with this name exists.
   */
  z.object({ kind: z.literal("config-restore"), ...restored }),
  /** The next three commands are the same for secrets. */
  z.object({ kind: z.literal("secret-put"), ...put }),
  z.object({ kind: z.literal("secret-remove"), name: text, ifVersion }),
  z.object({ kind: z.literal("secret-restore"), ...restored }),
  /** Replaces the labels of a config or secret, if its `modifiedIndex` is still `ifIndex`. */
  z.object({
    kind: z.literal("config-labels"),
    of: contentSchema.shape.kind,
    key: text,
    labels: configLabelsSchema,
    ifIndex: countSchema,
  }),
  /** The `version` of the outcome is the network's `createdIndex`. */
  z.object({ kind: z.literal("network-create"), network: newNetworkSchema }),
  z.object({ kind: z.literal("network-remove"), name: text, createdIndex: countSchema }),
  /** Makes the job's `keptPorts` obey the firewall. */
  since(5, z.object({ kind: z.literal("ports-filter"), job: text })),
  /**
   * Replaces the join secret, so that nobody can join with an older token. `joinSecret` is 32
   * random bytes in base64url.
   */
  z.object({ kind: z.literal("join-secret-put"), joinSecret: text }),
  /** Replaces the member secret. The manager draws the new one, so that no client sees it. */
  z.object({ kind: z.literal("member-secret-renew") }),
  /**
   * Admits a node that joins, or rejoins after losing its log. In both cases it gets a new raft id.
   * `joinSecret` is the secret that the node proved it knows. The cluster may have replaced that
   * secret since.
   */
  z.object({
    kind: z.literal("node-admit"),
    node: nodeIdSchema,
    facts: nodeFactsSchema,
    joinSecret: text,
    /** Those of the addresses in `facts` that were guessed from the source of the connection. */
    guessed: addressesSchema.optional(),
    /** The node that ran on this machine before it was reinstalled. The manager sets this. */
    replaces: nodeIdSchema.optional(),
    /** Set if the node has proved only the secret for workers. */
    role: z.literal("worker").optional(),
  }),
  /** Promotes a node to a full member, or demotes it to a worker. */
  z.object({
    kind: z.literal("node-role"),
    node: text.brand<"node">(),
    role: roleSchema,
    /** Also demotes a node that would stop serving visitors. */
    force: z.boolean().optional(),
  }),
  z.object({
    kind: z.literal("node-rename"),
    node: text.brand<"node">(),
    name: nodeFactsSchema.shape.name,
  }),
  /** Cordons or drains a node, or ends both. `forced` also stops the tasks that cannot move. */
  z.object({
    kind: z.literal("node-availability"),
    node: text.brand<"node">(),
    availability,
    /** Also moves all data. The `version` of the outcome is then the `index` of the new moves. */
    withData: z.literal(true).optional(),
  }),
  labelChangeSchema.extend({ kind: z.literal("node-labels"), node: text.brand<"node">() }),
  /** Does both at once, if the node's `editIndex` is still `ifIndex`. Null changes nothing. */
  z.object({
    kind: z.literal("node-update"),
    node: text.brand<"node">(),
    ifIndex: countSchema,
    labels: labelChangeSchema.shape.labels,
    availability: availability.nullable(),
    title: nodeTitleSchema,
    role: roleSchema.optional(),
  }),
  /** Reboots the machines of these nodes, one after the other. */
  rebootTermsSchema.extend({
    kind: z.literal("nodes-reboot"),
    nodes: z.array(text.brand<"node">()),
  }),
  z.object({ kind: z.literal("reboot-cancel") }),
  /** Moves these tasks to emptier nodes. Tasks that have ended or may not move are skipped. */
  z.object({ kind: z.literal("rebalance"), tasks: z.array(text.brand<"task">()) }),
  /**
   * Tells a node to leave. Its tasks move to other nodes. It stays a member until it is
   * removed. With `force`, its removal does not wait until its tasks have ended.
   */
  z.object({ kind: z.literal("node-leave"), node: text.brand<"node">(), force: z.boolean() }),
  /**
   * Removes a node from the cluster. With `force`, this is possible even if the node is up and was
   * not told to leave.
   */
  z.object({ kind: z.literal("node-remove"), node: text.brand<"node">(), force: z.boolean() }),
  /**
   * Ends the mass-failure hold, so that all held tasks are placed. Nodes that are down now can no
   * longer cause a hold.
   */
  z.object({ kind: z.literal("hold-release") }),
  z.object({ kind: z.literal("degraded-policy"), policy: degradedPolicySchema }),
  /** Creates the job `name`, which runs one command like a task of another job's service. */
  z.object({
    kind: z.literal("one-off-create"),
    name: nameSchema,
    job: text,
    service: text,
    wish: oneOffWishSchema,
  }),
  z.object({ kind: z.literal("one-off-start"), task: text.brand<"task">() }),
  /** Ends the wait of a job's canaries, or of that of one service. */
  z.object({ kind: z.literal("job-promote"), job: text, service: text.nullable() }),
  /** Makes the next run of a service with a schedule due now. */
  z.object({ kind: z.literal("job-trigger"), job: text, service: text }),
]);

/**
 * The commands that users cannot send. Only the manager, or a node that founds or recovers a
 * cluster, puts them into the log.
 */
const ownCommandSchema = z.discriminatedUnion("kind", [
  /** The first command of a cluster. `joinSecret` is 32 random bytes in base64url. */
  z.object({
    kind: z.literal("cluster-init"),
    clusterId: text,
    joinSecret: text,
    featureLevel: countSchema,
    /** Absent means the usual range. */
    overlayRange: rangeSchema.optional(),
  }),
  /**
   * Recovers a cluster that has lost most of its voters. `node` continues alone with its copy of
   * the state, and all other nodes are removed. The cluster gets a new id, so that nodes of the old
   * cluster cannot interfere with it.
   */
  z.object({
    kind: z.literal("cluster-recover"),
    clusterId: text,
    joinSecret: text,
    node: nodeIdSchema,
    /** Set if the node lacks the sealing key that the state names, and has created another. */
    isKeyLost: z.literal(true).optional(),
  }),
  /**
   * Raises the feature level of the cluster to one that every member supports. See
   * feature-level.ts.
   */
  z.object({ kind: z.literal("feature-level"), level: countSchema }),
  z.object({ kind: z.literal("node-facts"), node: nodeIdSchema, facts: nodeFactsSchema }),
  z.object({
    kind: z.literal("node-liveness"),
    node: nodeIdSchema,
    liveness: z.enum(["ready", "down"]),
    /** If the node is `ready`: the lost tasks that still run on it, as its worker reports. */
    stillRunning: z.array(taskIdSchema),
    /** If the node is `down`: a text for users that says what was observed. */
    reason: text,
    /** Those of `stillRunning` that are not known to work. */
    unready: z.array(taskIdSchema).optional(),
    /** Set if the node returns with symptoms, so that its tasks displace no healthy ones. */
    looksSick: z.literal(true).optional(),
  }),
  z.object({
    kind: z.literal("node-degradation"),
    node: nodeIdSchema,
    degradation: degradationSchema,
  }),
  /** A node that is being demoted no longer holds the log. */
  z.object({ kind: z.literal("node-demoted"), node: nodeIdSchema }),
  /** These tasks may get a restart lease. The outcome's `version` is its index. */
  z.object({ kind: z.literal("restart-lease"), tasks: z.array(taskIdSchema) }),
  /** The restart lease of this index has surely ended. */
  z.object({
    kind: z.literal("restart-lease-end"),
    tasks: z.array(taskIdSchema),
    index: countSchema,
  }),
  /** A node that shuts down has waited long enough for moves, and may stop its other tasks. */
  z.object({ kind: z.literal("node-handed-over"), node: nodeIdSchema }),
  z.object({
    kind: z.literal("reboot-step"),
    node: nodeIdSchema,
    index: countSchema,
    step: rebootStepSchema,
  }),
  /** The outcome of the deployment that began at `index`. No failure means a success. */
  z.object({
    kind: z.literal("deployment-end"),
    job: text,
    index: countSchema,
    jobIndex: countSchema,
    failure: deploymentFailureSchema.nullable(),
  }),
  ...dataOwnCommands,
  cloneStepSchema,
  takeOverStepSchema,
  notifyCommandSchema,
  sealingStepSchema,
  /** The actions that the scheduler planned in one pass. */
  z.object({ kind: z.literal("plan"), actions: z.array(planActionSchema) }),
  /** What a worker reports about its tasks. */
  z.object({
    kind: z.literal("task-reports"),
    node: nodeIdSchema,
    reports: z.array(taskReportSchema),
  }),
]);

/**
 * All commands that a log entry can contain. `apply` checks each command against the state, because
 * the state may have changed since the command was sent.
 */
export const commandSchema = z.discriminatedUnion("kind", [userCommandSchema, ownCommandSchema]);

/** For each kind of command, a fast check of its fields. */
export const commandOutlines: ReadonlyMap<unknown, Outline> = new Map(
  [...userCommandSchema.options, ...ownCommandSchema.options].map((schema) => [
    schema.shape.kind.value,
    outlineOf(schema),
  ]),
);

/** A fast check of the fields that every log entry has. */
export const envelopeOutline: Outline = outlineOf(
  z.object({
    command: z.object({}),
    timeMs: countSchema,
    key: text.nullable(),
    since: countSchema.nullable(),
  }),
);
