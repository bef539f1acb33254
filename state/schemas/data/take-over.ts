import { z } from "zod";
import { countSchema, nodeIdSchema } from "../ids.ts";
import { since } from "../levels.ts";
import { imagePinSchema } from "../services/image.ts";
import { pathSchema } from "../services/mount.ts";

/* A project of Docker Compose on a node, and its change into a job. See decision 0137. */

export const MAX_COMPOSE_CONTAINERS = 200;

const name = z.string().max(512);

/** What a node needs to stop a container of Compose, and to put it back as it was. */
const originalSchema = z.object({
  id: z.string().regex(/^[0-9a-f]{64}$/),
  name,
  isRunning: z.boolean(),
  restart: z.object({ name, retries: countSchema }),
  /** Its published ports, such as `80/tcp`. */
  ports: z.array(name),
});

const containerSchema = originalSchema.extend({
  /** Empty for a container of `docker compose run`. */
  service: name,
  /** The number of the replica. */
  slot: z.int().min(1),
  image: name,
  /** Null if the engine no longer has the image. */
  pin: imagePinSchema.nullable(),
  /** `source` is the name of a volume, or a path. */
  mounts: z.array(
    z.object({
      kind: z.enum(["named", "anonymous", "bind"]),
      source: z.string().max(4096),
      target: pathSchema,
      hasData: z.boolean(),
      /** Whether the image declares a volume there. */
      isOfImage: z.boolean(),
    }),
  ),
});

export const composeProjectSchema = z.object({
  containers: z.array(containerSchema).max(MAX_COMPOSE_CONTAINERS),
  /** The named volumes that Compose has created for it. */
  volumes: z.array(name),
  /** Its networks in which containers outside the project are too. */
  sharedNetworks: since(5, z.array(name).optional()),
});

const texts = z.array(z.string());
const configSchema = z.object({
  environment: z.record(z.string(), z.string()),
  labels: z.record(z.string(), z.string()),
  entrypoint: texts,
  command: texts,
  user: z.string(),
  workingDir: z.string(),
  check: texts,
});

/** What a take-over compares with the job. It has secrets, so it never enters the log. */
export const observationSchema = z.object({
  /** The paths in the labels of the containers. */
  source: z.object({ folder: z.string(), composeFiles: texts, envFiles: texts }),
  containers: z.array(
    z.object({
      id: z.string(),
      config: configSchema,
      image: configSchema,
      host: z.object({
        isPrivileged: z.boolean(),
        capAdd: texts,
        devices: texts,
        extraHosts: texts,
      }),
      /** Named volumes and paths. A small file has a digest. */
      mounts: z.array(
        z.object({
          source: z.string(),
          target: z.string(),
          readOnly: z.boolean(),
          sha256: z.string().optional(),
        }),
      ),
      /** `addresses` has only fixed ones, and `aliases` none that every container gets. */
      networks: z.array(z.object({ name, addresses: texts, aliases: texts, subnets: texts })),
      /** The result of the health check, if the engine calls the container unhealthy. */
      failedCheck: z.string().nullable(),
      /** Why no task can take its place. It completes a sentence that begins with its name. */
      obstacle: z.string().nullable(),
    }),
  ),
});

/** What the nodes have of the project with a new job's name. A take-over names at most one node. */
export const composeFindingsSchema = z.object({
  isTakeOver: z.boolean(),
  projects: z.array(composeProjectSchema.extend({ node: nodeIdSchema })),
});

/** In the order in which they follow each other. A failure leads to `undo`. */
export const takeOverPhaseSchema = z.enum([
  "prepare",
  "stop",
  "snapshot",
  "start",
  "done",
  "undo",
  "resume",
  "failed",
]);

const failureSchema = z.object({ cause: z.string(), task: z.string().nullable() });

/** The part of a take-over that its node gets with each order. */
export const composeWorkSchema = z.object({
  job: name,
  containers: z.array(
    originalSchema.extend({
      /** The job's service that takes its place. Empty if none does. */
      service: name,
      /** It stops before the containers with a lower rank, and starts after them. */
      rank: countSchema,
      /** Whether another container starts only when this one is healthy. */
      isAwaited: z.boolean(),
    }),
  ),
  /** The anonymous volumes of Compose, and the mounts of the job that get their data. */
  anonymous: z.array(
    z.object({ volume: name, service: name, slot: z.int().min(1), target: pathSchema }),
  ),
  startedAtMs: countSchema,
});

/** The last take-over of a project. It outlasts its job, because Compose may have to return. */
export const takeOverSchema = composeWorkSchema.extend({
  node: nodeIdSchema,
  nodeName: name,
  /** Where Compose had the job's relative paths. */
  folders: z.array(
    z.object({ service: name, relative: z.string(), source: pathSchema, target: pathSchema }),
  ),
  /** The id of the snapshot's operation. Null if the job has no data for one. */
  snapshot: z.string().nullable(),
  phase: takeOverPhaseSchema,
  phaseAtMs: countSchema,
  failure: failureSchema.nullable(),
  /** Why the containers of Compose could not be started again. */
  resumeFailure: z.string().optional(),
  /** The networks of Compose that the job's tasks join. */
  networks: since(5, z.array(name).optional()),
  /** Set from the success until the node has removed Compose's containers, or has failed to. */
  isRemovalDue: since(5, z.literal(true).optional()),
  removalFailure: since(5, z.string().optional()),
  /** Since when Compose has run beside tasks with data, until a user accepts that. */
  twoWritersAtMs: since(5, countSchema.optional()),
});

/** Enters the phase `to`. It is skipped unless the take-over is in the phase `from`. */
export const takeOverStepSchema = z.object({
  kind: z.literal("take-over-step"),
  job: name,
  from: takeOverPhaseSchema,
  to: takeOverPhaseSchema,
  failure: failureSchema.nullable(),
});
