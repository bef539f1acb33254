import { z } from "zod";
import { VOLUME_DRIVER, VOLUME_NAME } from "../../names.ts";
import { since } from "../levels.ts";
import { sizeMib } from "./options.ts";
import { keySchema, textSchema as text } from "../text.ts";
import { imageSchema } from "./image.ts";

/** Linux refuses longer paths. */
const MAX_PATH = 4096;

/** Matches the name of a volume on the engine, which may contain templates. */
const ENGINE_VOLUME_NAME =
  /^(?:[A-Za-z0-9]|\{\{[ ./\w"-]+\}\})(?:[A-Za-z0-9_.-]|\{\{[ ./\w"-]+\}\})*$/;
export const pathSchema = z
  .string()
  .max(MAX_PATH)
  .regex(/^\/[^\0]*$/, "must be an absolute path");
export const mountTargetSchema = z
  .string()
  .max(MAX_PATH)
  .regex(/^\/+[^/\0][^\0]*$/, "must be an absolute path other than /");

/**
 * Whether all nodes reach the same content, for example on a network file system. If not, the tasks
 * that use it run only on the node that has the data.
 */
const shared = z.boolean();

/**
 * `share`: all replicas use the data of the first, and so run on its node. `own`: each has its own.
 * That also holds if this is absent. The replicated state sets `implied`, which means `share`, if
 * the file leaves the choice open. See `withImpliedSharing`.
 */
const replicas = z
  .enum(["share", "own"])
  .or(since(5, z.literal("implied")))
  .optional();

/** How SELinux labels the content: `z` for several containers, `Z` for this one alone. */
const selinux = z.enum(["z", "Z"]).optional();

/**
 * The path as the Compose file has it, if it is relative there. Such a path exists only on the node
 * where `orch run` was called, so all replicas run there.
 */
const relative = text.min(1).max(MAX_PATH).optional();

/** A read-only copy of a relative folder or file, which nodes keep as an artifact. */
export const folderSchema = z.strictObject({
  /** The path as the Compose file has it. Only messages use it. */
  source: text.min(1).max(MAX_PATH),
  target: mountTargetSchema,
  /** The key of the artifact. */
  content: z.string().regex(/^sha256:[0-9a-f]{64}$/, "must be a SHA-256 hash"),
});

const PATH_OUTSIDE_HOMES =
  /^(?!\/var\/lib\/orch-data(?:\/|$))(?:\/(?:\.?[^/\0.]|\.\.[^/\0])[^/\0]*)+$/;

export const MAX_SPARED_CHARS = 8192;

/** The sender's files for a path that stays on a node. See decisions 0100 and 0149. */
export const seedSchema = z.strictObject({
  source: folderSchema.shape.source,
  path: z
    .string()
    .max(MAX_PATH)
    .regex(
      /^\/var\/lib\/orch-data(?:\/(?:\.?[^/\0.]|\.\.[^/\0])[^/\0]*)+$/,
      "must be in the home of a job",
    )
    .or(since(5, z.string().max(MAX_PATH).regex(PATH_OUTSIDE_HOMES, "must be a plain path"))),
  content: folderSchema.shape.content,
  /** A hash that is equal for all checkouts with the same files. It lets clients notice edits. */
  fingerprint: folderSchema.shape.content,
  /** The fingerprint at the last edit of what this service mounts. A new one replaces its tasks. */
  edition: since(5, folderSchema.shape.content.optional()),
  /** Stands for the checkout and its choice of files. It begins with `git:` if all are tracked. */
  sender: since(5, z.string().max(64).optional()),
  /** Paths inside it, one on each line, that do not travel and that the node must not delete. */
  spared: since(5, z.string().max(MAX_SPARED_CHARS).optional()),
});

export const volumeSchema = z.discriminatedUnion("kind", [
  /** A volume that the engine manages. It belongs to the job and is named `<job>_<name>`. */
  z.strictObject({
    kind: z.literal("named"),
    name: z.string().regex(VOLUME_NAME, "must have 1 to 128 letters, digits, _, . and -"),
    /** The name on the engine, if it is not `<job>_<name>`. It may contain templates. */
    engineName: z
      .string()
      .min(2)
      .max(255)
      .regex(ENGINE_VOLUME_NAME, "must have 2 to 255 letters, digits, _, . and -")
      .optional(),
    target: mountTargetSchema,
    readOnly: z.boolean(),
    /**
     * How the engine creates the volume if it does not exist. Null means the engine's default: a
     * folder on the machine.
     */
    driver: z
      .strictObject({
        name: z.string().regex(VOLUME_DRIVER, "must be the name of a volume driver, such as local"),
        options: z.record(keySchema, text),
      })
      .nullable(),
    labels: z.record(keySchema, text).optional(),
    /** If set, orch never creates the volume, so tasks need a node that already has it. */
    isExternal: z.literal(true).optional(),
    /** Whether a new volume stays empty. Otherwise it gets the image's files from the target. */
    noCopy: z.literal(true).optional(),
    /** A folder of the volume, which is mounted instead of the whole volume. */
    subpath: text.min(1).optional(),
    /** Set if the volume is a folder of the machine: see the driver's option `device`. */
    relative,
    selinux,
    shared,
    replicas,
  }),
  /** A volume without a name. The next container of the slot on the same node gets it again. */
  z.strictObject({
    kind: z.literal("anonymous"),
    target: mountTargetSchema,
    readOnly: z.boolean(),
  }),
  /** A path on the node's machine. */
  z.strictObject({
    kind: z.literal("bind"),
    source: pathSchema,
    relative,
    target: mountTargetSchema,
    readOnly: z.boolean(),
    propagation: z.enum(["private", "rprivate", "shared", "rshared", "slave", "rslave"]).optional(),
    /** What happens to mounts below the path. Absent means that they are mounted too. */
    recursive: z.enum(["disabled", "writable", "readonly"]).optional(),
    /** Whether a missing folder is an error even when the service starts for the first time. */
    mustExist: z.literal(true).optional(),
    selinux,
    shared,
    replicas,
  }),
  /** The files of another image, which can only be read. */
  z.strictObject({
    kind: z.literal("image"),
    source: imageSchema,
    target: mountTargetSchema,
    /** A folder of the image, which is mounted instead of the whole image. */
    subpath: text.min(1).optional(),
  }),
  z.strictObject({
    kind: z.literal("tmpfs"),
    target: mountTargetSchema,
    sizeMib: sizeMib.min(1).nullable(),
    /** The permissions of the folder, as a number. */
    mode: z.int().min(0).max(0o7777).optional(),
  }),
]);

/** `trusted`: the paths that an admin had chosen before. They may be links to another disk. */
export const confinementSchema = z.object({ trusted: z.array(z.string()) });
