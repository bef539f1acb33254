import { z } from "zod";
import { jobPutSchema, jobRollbackSchema, jobScaleSchema, userCommandSchema } from "./command.ts";
import { faultSchema } from "./fault.ts";
import { countSchema } from "./ids.ts";
import { serviceSchema } from "./services/service.ts";
import { jobSpecSchema } from "./jobs/job.ts";
import { since } from "./levels.ts";

const text = z.string();
const count = countSchema;

/** What a read can ask. A filter that is null matches everything. */
const queries = z.discriminatedUnion("kind", [
  z.object({
    kind: z.enum(["nodes", "jobs", "services", "configs", "secrets", "cluster", "token"]),
  }),
  /** `node` is an id or a name. `drain` asks what a drain does with its tasks. */
  z.object({ kind: z.enum(["node", "drain"]), node: text }),
  z.object({ kind: z.literal("rebalance"), job: text.nullable() }),
  /** `job-spec` has everything that was submitted, except the contents of secrets. */
  z.object({ kind: z.enum(["job", "job-spec", "job-history"]), job: text }),
  /** By default, `to` is the present version and `from` the one before `to`. */
  z.object({
    kind: z.literal("job-versions"),
    job: text,
    from: count.nullable(),
    to: count.nullable(),
  }),
  z.object({ kind: z.literal("job-plan"), command: jobPutSchema }),
  since(
    5,
    z.object({
      kind: z.literal("verb-plan"),
      command: z.discriminatedUnion("kind", [jobScaleSchema, jobRollbackSchema]),
    }),
  ),
  z.object({ kind: z.literal("config"), config: text }),
  z.object({ kind: z.literal("secret"), secret: text }),
  z.object({ kind: z.literal("volumes"), volume: text.nullable() }),
  z.object({ kind: z.literal("networks"), network: text.nullable() }),
  /** `listeners`: see `OuterListeners`. */
  since(
    5,
    z.object({
      kind: z.literal("ports"),
      listeners: z.record(text, z.array(z.object({ port: text, program: text }))).optional(),
    }),
  ),
  since(5, z.object({ kind: z.literal("port-warnings"), job: text })),
  /** What the state knows about the way from a task to a service. */
  z.object({ kind: z.literal("path"), from: text, to: text, port: count.nullable() }),
  /** The services with labels for Traefik that a task may see. */
  z.object({ kind: z.literal("proxied"), task: text.nullable() }),
  /** Why a task is where it is, or why it is not on `node`. */
  z.object({ kind: z.literal("why"), task: text, node: text.nullable() }),
  /** The ports that a job would newly take on every node. */
  z.object({ kind: z.literal("new-ports"), spec: jobSpecSchema }),
  /** The ports that nodes leave to other programs: those that a job needs, or all. */
  since(5, z.object({ kind: z.literal("yielded-ports"), job: text.nullable() })),
  /** The full members that are up and may run this service. */
  z.object({ kind: z.literal("eligible-nodes"), service: serviceSchema }),
  /** For each service, the architectures of the nodes that may ever run it. */
  z.object({ kind: z.literal("architectures"), spec: jobSpecSchema }),
  /** How the images were built that the services of this job have now. */
  z.object({ kind: z.literal("present-builds"), spec: jobSpecSchema }),
  /** The spec of a job that need not exist. No similar names are searched for. */
  z.object({
    kind: z.literal("present-spec"),
    job: text,
    /** Keeps only the services that matter for a change of this one. */
    near: serviceSchema.optional(),
  }),
  /** The log index at which a job was created, or null if there is no such job. */
  z.object({ kind: z.literal("job-created"), job: text }),
  z.object({ kind: z.literal("guarded-by"), secret: text }),
  z.object({ kind: z.literal("overlapping-jobs"), domains: z.array(text) }),
  /** Which jobs mount which named volumes. */
  z.object({ kind: z.literal("volume-users") }),
  /** What follows if data is given up. `use` names the node whose volume takes its place. */
  z.object({
    kind: z.literal("volume-forget-plan"),
    volume: text,
    slot: count.nullable(),
    use: text.nullable(),
    ignoreFound: z.boolean(),
  }),
  /** Like `volumes`, with copies, operations and kept data. `volume` may be a short name. */
  z.object({ kind: z.literal("volume-data"), volume: text.nullable() }),
  /** The operations of the request at this log index. */
  z.object({ kind: z.literal("data-operations"), index: count.nullable() }),
  z.object({
    kind: z.literal("recovery-plan"),
    volume: text,
    slot: count,
    from: text.nullable(),
    generation: text.nullable(),
  }),
  z.object({ kind: z.literal("snapshots"), job: text }),
  /** Null if the job is no clone, and has not lately been one. */
  z.object({ kind: z.literal("clone"), job: text }),
  /** How each version of the job is kept from its original. Null if the job is no clone. */
  z.object({ kind: z.literal("clone-terms"), job: text }),
  /** It has no answer, and is refused unless a token may clone the job under this name. */
  z.object({ kind: z.literal("clone-access"), job: text, name: text }),
  z.object({ kind: z.literal("take-over"), job: text }),
  z.object({ kind: z.literal("compose-search"), job: text, volumes: z.array(text) }),
  /** Without `snapshot`, it takes the one that goes with a rollback to the version `to`. */
  z.object({
    kind: z.literal("snapshot-plan"),
    job: text,
    snapshot: count.nullable(),
    to: count.nullable(),
    shared: z.array(text),
  }),
  z.object({ kind: z.literal("conditions") }),
  z.object({ kind: z.literal("worker-token") }),
  z.object({ kind: z.literal("connection-key") }),
  z.object({ kind: z.literal("receivers") }),
  /** The sealed secrets that orch keeps for a job, which need not exist. */
  since(5, z.object({ kind: z.literal("job-secrets"), job: text })),
  since(5, z.object({ kind: z.literal("repositories") })),
  /** Without `job`, the last deployment of each job. */
  since(5, z.object({ kind: z.literal("deployments"), job: text.nullable() })),
  /** Without `commit` and `run`, that of the newest run. */
  since(
    5,
    z.object({
      kind: z.literal("run-log"),
      job: text,
      commit: text.nullable(),
      run: count.nullable(),
    }),
  ),
  /** These two have no answer. They are refused if a token may not submit, or enter the task. */
  jobPutSchema.pick({ spec: true, only: true }).extend({ kind: z.literal("submission-access") }),
  z.object({ kind: z.literal("task-access"), task: text }),
  z.object({ kind: z.literal("tokens") }),
  /** Whose token has a secret with this digest. It is refused unless the token is valid. */
  z.object({ kind: z.literal("token-holder"), digest: text }),
  /** What would follow if this node died now. */
  z.object({ kind: z.literal("what-if"), node: text }),
  z.object({ kind: z.literal("backup-targets") }),
  z.object({ kind: z.literal("reboots") }),
  z.object({ kind: z.literal("reboot-plan"), nodes: z.array(text).optional() }),
  /** The paths of a job about which the nodes must be asked. */
  z.object({ kind: z.literal("path-search"), spec: jobSpecSchema }),
  /** A task by its id, or the newest task of a slot by the slot's name. */
  z.object({ kind: z.literal("task"), task: text }),
  /** `all` includes tasks that have ended. */
  z.object({
    kind: z.literal("tasks"),
    job: text.nullable(),
    service: text.nullable(),
    node: text.nullable(),
    all: z.boolean(),
  }),
]);

/** Splits the options that have several kinds, so that TypeScript can narrow to each kind. */
type OnePerKind<T> = T extends { kind: infer Kinds extends string }
  ? { [Kind in Kinds]: Omit<T, "kind"> & { kind: Kind } }[Kinds]
  : never;
const query: z.ZodType<OnePerKind<z.infer<typeof queries>>> = queries;

/** The id of the user's token. The manager limits the request to the token's rights. */
const token = text.optional();

export const requestSchema = z.discriminatedUnion("kind", [
  /** It is answered when its command is applied. */
  z.object({
    kind: z.literal("write"),
    /** The idempotency key. The command is applied once, and every retry gets the same answer. */
    key: text,
    command: userCommandSchema,
    token,
    /** It comes from the node's admin, and not from the node itself. */
    isByAdmin: z.literal(true).optional(),
  }),
  /** It is linearizable unless `stale` is set. Then the asked node answers from what it knows. */
  z.object({ kind: z.literal("read"), query, stale: z.boolean(), token }),
  /** Makes a node the manager, by id or name. Null: the voter that is most up to date. */
  z.object({ kind: z.literal("transfer"), node: text.nullable(), token }),
  /** Raises the feature level to the one that all members support. It can be repeated. */
  z.object({ kind: z.literal("finalize"), token }),
]);

export const responseSchema = z.discriminatedUnion("kind", [
  /** `body`: the view of the request (see contract/). `index`: the log index that it reflects. */
  z.object({ kind: z.literal("ok"), index: count, manager: text.nullable(), body: z.unknown() }),
  z.object({ kind: z.literal("refused"), fault: faultSchema }),
]);
