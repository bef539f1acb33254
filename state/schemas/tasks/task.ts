import { z } from "zod";
import { decisionOrTieSchema } from "./decision.ts";
import { countSchema, nodeIdSchema, taskIdSchema, mirrorSetIdSchema } from "../ids.ts";
import { since } from "../levels.ts";
import { moveFailureSchema } from "./move.ts";
import { ipv4Schema } from "../overlay/overlay.ts";
import { claimSchema, grantSchema } from "../services/device.ts";
import { messageSchema, reasonSchema } from "./reason.ts";
import {
  activeCheckSchema,
  addressSchema,
  containerFields,
  seedsSchema,
  restartSchema,
  serviceSchema,
} from "../services/service.ts";
import { portNumberSchema, protocolSchema } from "../ip.ts";
import { swarmIdentitySchema } from "../swarm/swarm.ts";
import { imageDigestSchema } from "../services/image.ts";
import { confinementSchema, mountTargetSchema, seedSchema } from "../services/mount.ts";

export const taskStateSchema = z.enum([
  "pending",
  "assigned",
  "preparing",
  "starting",
  "running",
  "stopping",
  "complete",
  "failed",
  "stopped",
  "lost",
  "rejected",
  "orphaned",
]);
const desiredSchema = z.enum(["running", "stopped"]);

/**
 * Why the container of a task does not run, although the task's state is `running`. Null if it
 * runs.
 *
 * - `restart`: the task waits for its next attempt.
 * - `order`: its machine or engine has stopped it, and it waits for the engine or its dependencies.
 * - `unseen`: its node has just started, or its engine fails to say whether the container runs.
 */
const pauseSchema = z.enum(["restart", "order", "unseen"]).nullable();

/**
 * The task's number of starts when the manager last released it, that is, allowed it to start
 * because its dependencies were ready. Null before the first release.
 */
const releasedSchema = countSchema.nullable();

/** The engine's id of a task's container. Absent until it has run, and for a process. */
export const containerIdSchema = z.string().max(64).optional();

export const MAX_LISTENS = 64;

/**
 * The TCP ports on which the task listened when it was last probed. Null if its node cannot tell.
 * Absent if it was not probed, or if it has none and only a rollout has asked.
 */
const listensSchema = z.array(portNumberSchema).max(MAX_LISTENS).nullable().optional();

/** What a worker's message says, for programs. Read it with `reportCode`. */
export const reportCodeSchema = z.enum([
  "pulling",
  // It runs again after a failure.
  "restarted",
  // Its first health check has not passed yet.
  "not-healthy-yet",
  // Its health check fails, or has ended the last attempt.
  "unhealthy",
  "out-of-memory",
  // The last attempt has ended, and the exit code is all that is known.
  "exited",
  "image-missing",
  // The node lacks a volume that is external, or that had data.
  "volume-missing",
  // The node lacks a mounted path, or the anonymous volumes that had data.
  "path-missing",
  "anonymous-missing",
  // Its last health check has failed, with retries left. Only possible replicas report this.
  "check-failed",
]);

/** Absent if the message is empty, is the manager's, or was reported before level 3. */
const codeSchema = z.enum([...reportCodeSchema.options, "other"]).optional();

/**
 * Where the container has anonymous volumes, sorted. Empty if it is known to have none any more.
 */
const anonymousSchema = z.array(z.string().max(4096)).max(100).optional();

/** Set while the container runs, and its last active check has passed. */
const isActiveSchema = z.literal(true).optional();

/** How often the task was resumed after it had ended. See state/apply/tasks/resume.ts. */
const resumptionsSchema = since(5, countSchema).optional();

/** The id of the image with which another program has replaced the slot's container. */
const otherImageSchema = since(5, imageDigestSchema).optional();

/** A port of a task that was placed on a node, so its host port is known. */
export const taskPortSchema = z.object({
  container: portNumberSchema,
  host: portNumberSchema,
  protocol: protocolSchema,
});

/** The mounts of a task that are in a mirror set. A null `target` means its anonymous volumes. */
const mirroredSchema = since(
  5,
  z.array(z.object({ target: z.string().nullable(), set: mirrorSetIdSchema })).optional(),
);

/** One placement of one slot on one node, in the replicated state. */
export const taskSchema = z.object({
  id: taskIdSchema,
  job: z.string(),
  service: z.string(),
  slot: z.int().min(1),
  /** The version of the job from which this task was created, or a rollback that kept it. */
  version: countSchema,
  /** The service as it was in that version of the job. */
  spec: serviceSchema,
  /** Why the task has its node. Absent if it has none. */
  decision: decisionOrTieSchema.optional(),
  /** Null while the task is pending, or if it was stopped before it was placed. */
  node: nodeIdSchema.nullable(),
  ports: z.array(taskPortSchema),
  /** The address in the overlay. Null if the task needs none, or has no node. */
  address: ipv4Schema.nullable(),
  /** The GPUs and generic resources that the task has on its node. Absent if it has none. */
  devices: z.array(grantSchema).optional(),
  /** It counts only while the task is pending. */
  claim: claimSchema.optional(),
  /** Set if the task was told to stop for the slot `by`, which has a higher priority. */
  preempted: z.object({ by: z.string(), atMs: z.int() }).optional(),
  /**
   * The engine's names of the volumes that had data when the task was placed. If such a volume is
   * now missing on the node, the task must not start with an empty replacement.
   */
  usedVolumes: z.array(z.string()),
  state: taskStateSchema,
  /** Whether the task should run. Only the manager changes this. */
  desired: desiredSchema,
  /**
   * Whether the task's last health check passed. False until a check has passed, and while the
   * container is not running. Null if the container runs and has no health check.
   */
  healthy: z.boolean().nullable(),
  pause: pauseSchema,
  released: releasedSchema,
  /**
   * How often the task's container was started, as its worker reported. This includes starts that
   * the engine refused.
   */
  attempts: countSchema,
  /**
   * Whether the task has failed again and again on its node, for at least half a minute. If another
   * node can run it, the scheduler moves it there.
   */
  isFailing: z.boolean(),
  exitCode: z.int().nullable(),
  /** Explains the task's state, for example why the task is pending or how it ended. */
  message: messageSchema,
  /**
   * Set while a new task of a rollout or a move does not count yet. `beside`: it is a successor, so
   * the task that it replaces is still the slot's current one. `alone`: that task was stopped.
   */
  trial: z.enum(["beside", "alone"]).optional(),
  /** When the wait of a task on trial for its dependencies ended. */
  releasedAtMs: countSchema.optional(),
  /** When the task passed its trial. */
  promotedAtMs: countSchema.optional(),
  /** The log index at which the task passed its trial or got a successor. It orders the slot. */
  currentIndex: countSchema.optional(),
  /** Set if a rollout or a move has stopped the task before its replacement started. */
  hasTurn: z.literal(true).optional(),
  /** Set if a new task must take its place, whatever the restart policy says. */
  mustRestart: z.literal(true).optional(),
  /** Set if the container writes to a volume. Its image may declare one that the service lacks. */
  hasVolumes: z.literal(true).optional(),
  /** Why the task is to be replaced on another node. Absent if it may stay. */
  moving: reasonSchema.optional(),
  /** The earlier task of the slot that this one replaces. */
  previous: taskIdSchema.nullable(),
  /**
   * The log index at which the task was last reinstated after it had been lost, or null if it never
   * was.
   */
  reinstatedIndex: countSchema.nullable(),
  /**
   * How many tasks of this slot were rejected in a row before this one. The wait before the next
   * task grows with this number.
   */
  rejections: countSchema,
  /** The number of the task's run, if its service has a schedule. */
  run: countSchema.optional(),
  deadlineAtMs: countSchema.optional(),
  /** Whether the task was told to stop because of its deadline. That counts as a failure. */
  isOverdue: z.literal(true).optional(),
  createdAtMs: z.int(),
  startedAtMs: z.int().nullable(),
  finishedAtMs: z.int().nullable(),
  /** The log index of the last change. */
  modifiedIndex: countSchema,
  containerId: containerIdSchema,
  listens: listensSchema,
  /** Set if the task only checks its node, and never runs. See state/tasks/check-task.ts. */
  isCheck: z.literal(true).optional(),
  /** The node on which a move has stopped the slot's task. It goes when a trial has passed. */
  movedFrom: nodeIdSchema.optional(),
  moveFailure: moveFailureSchema.optional(),
  code: codeSchema,
  anonymous: anonymousSchema,
  /** It names the anonymous volumes. If it is absent, that of the service's record does. */
  volumesSinceMs: countSchema.optional(),
  /** How many attempts came before its last long run. They count as no crash loop. */
  forgivenAttempts: countSchema.optional(),
  isActive: isActiveSchema,
  /** When the task last stopped being active. */
  activeUntilMs: countSchema.optional(),
  /** When its worker first reported `wasCutOff`, or when it took over unfinished data. */
  cutOffAtMs: countSchema.optional(),
  /** The log index of its last restart lease. Absent once that has surely ended. */
  restartLease: countSchema.optional(),
  /** Set from its very first start with data until any of its runs has passed a check. */
  isPreparing: z.literal(true).optional(),
  /** Set if it depends on other services, and did not work when it was told to stop. */
  wasFailing: z.literal(true).optional(),
  /** Set if it is a step without restarts. See state/tasks/one-start.ts. */
  isOnce: since(5, z.literal(true)).optional(),
  /** Set if it is stopped or restarted unchanged, so that it goes on in the same container. */
  keepsContainer: since(5, z.literal(true)).optional(),
  resumptions: resumptionsSchema,
  /** The ports on which it listened before it was resumed. Its trial waits for them. */
  formerListens: since(5, z.array(portNumberSchema).max(MAX_LISTENS)).optional(),
  otherImage: otherImageSchema,
  mirrored: mirroredSchema,
  // New fields are optional and come last, because snapshots have the values in this order.
});

/** A task in a snapshot. It has no spec, because the snapshot contains each service separately. */
export const taskRowSchema = taskSchema.omit({ spec: true });

/** The slots of a service that have tasks, in the order in which they got their first task. */
export const serviceSlotsSchema = z.object({
  job: z.string(),
  service: z.string(),
  slots: z.array(countSchema),
});

/**
 * The port that the scheduler last chose from a node's port range. The next search starts after it.
 */
export const portCursorSchema = z.object({ node: nodeIdSchema, port: portNumberSchema });

/** What a worker reports about a task. */
export const taskReportSchema = z.object({
  task: taskIdSchema,
  state: taskStateSchema,
  healthy: z.boolean().nullable(),
  pause: pauseSchema,
  attempts: countSchema,
  isFailing: z.boolean(),
  exitCode: z.int().nullable(),
  message: z.string(),
  containerId: containerIdSchema,
  hasVolumes: z.literal(true).optional(),
  anonymous: anonymousSchema,
  startedAtMs: z.int().nullable(),
  finishedAtMs: z.int().nullable(),
  listens: listensSchema,
  code: codeSchema,
  isActive: isActiveSchema,
  /** Set once a first start was interrupted. See state/jobs/first-start.ts. */
  wasCutOff: z.literal(true).optional(),
  resumptions: resumptionsSchema,
  otherImage: otherImageSchema,
});

/** The fields of a service from which its containers are created. */
export const containerPartSchema = z.object(containerFields);

const editSchema = seedSchema.extend({
  /** The keys of the contents before. */
  earlier: z.array(z.string()),
  /** The services that were deployed with other files for the path since, and what they mount. */
  later: z
    .array(
      z.object({
        service: z.string(),
        edition: z.string().nullable(),
        sources: z.array(z.string()),
      }),
    )
    .optional(),
});

/** Everything that a driver needs to create the container of one task. */
export const containerSchema = containerPartSchema.extend({
  task: taskIdSchema,
  /** Absent in an assignment from an older version, which a worker keeps on its disk. */
  swarm: swarmIdentitySchema.optional(),
  /** The name of the slot, `<job>.<service>.<n>`. */
  slot: z.string(),
  job: z.string(),
  service: z.string(),
  /** The volumes that must exist already, by the engine's names. */
  usedVolumes: z.array(z.string()),
  /** Keeps anonymous volumes apart from those of an earlier service. Absent if it was removed. */
  volumesSinceMs: countSchema.optional(),
  mirrored: mirroredSchema,
  /** The targets of the anonymous volumes that have copies, and so must not begin empty. */
  usedAnonymous: anonymousSchema,
  /** The targets of the mounts whose folder on the machine is created if it is missing. */
  newMounts: z.array(mountTargetSchema),
  /** The paths that get their first content if they are missing. */
  seeds: seedsSchema,
  /** The paths that get the sender's edits. */
  edits: since(5, z.array(editSchema).optional()),
  /** The container's address in the overlay. Absent if it has none. */
  address: ipv4Schema.optional(),
  /**
   * `address` is the address on which a port listens, if it is not `publishAddress`. `isIngress`:
   * the overlay publishes the port, so the engine must not.
   */
  ports: z.array(
    taskPortSchema.extend({
      address: addressSchema.optional(),
      isIngress: z.literal(true).optional(),
    }),
  ),
  /** The address on which published ports listen. */
  publishAddress: z.string(),
  /** If set, `create` makes no container. It gets the image, and looks for paths and devices. */
  isCheck: z.literal(true).optional(),
  /**
   * If set, the task must follow no link in its job's home. With `isApart`, it also waits for tasks
   * that mount a folder in or around its own. See state/jobs/home.ts.
   */
  confinement: confinementSchema.extend({ isApart: z.boolean() }).optional(),
  /** Set for a task of a clone. It does not start if a path of the machine leads to a socket. */
  isOfClone: since(5, z.literal(true)).optional(),
});

/** One task as its worker is told to run it. */
export const assignmentSchema = z.object({
  task: taskIdSchema,
  desired: desiredSchema,
  container: containerSchema,
  restart: restartSchema,
  /** Whether the task may run only while its node holds a lease. See `partition` in service.ts. */
  leased: z.boolean(),
  /** Whether the service depends on others. If so, the task starts only when it was released. */
  isOrdered: z.boolean(),
  released: releasedSchema,
  /** Set if the container must never start a second time: work without retries. */
  startsOnce: z.literal(true).optional(),
  /** Set if the slot had anonymous volumes, so that the worker also reports having none. */
  hadAnonymous: z.literal(true).optional(),
  /** Set if the worker must report the ports on which the task listens. */
  probe: z.enum(["once", "often", "young"]).optional(),
  active: activeCheckSchema.optional(),
  /** Limits a first start. Absent if the service has the default. */
  progressDeadlineMs: countSchema.optional(),
  resumptions: resumptionsSchema,
});
