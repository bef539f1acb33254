import type { z } from "zod";
import type { DataOf, Immutable } from "../state/schemas/data-of.ts";
import type { API_CA_ROUTES } from "./access/api-ca.ts";
import type { ARTIFACT_ROUTES } from "./artifacts.ts";
import type { BACKUP_ROUTES } from "./data/backups.ts";
import type { CLONE_ROUTES } from "./data/clones.ts";
import type { CLUSTER_ROUTES } from "./cluster.ts";
import type { CONFIG_ROUTES } from "./configs.ts";
import type { DOCTOR_ROUTES } from "./doctor.ts";
import type { HISTORY_ROUTES } from "./jobs/history.ts";
import type { INGRESS_ROUTES } from "./ingress.ts";
import type { JOB_ROUTES } from "./jobs/jobs.ts";
import type { KEY_ROUTES } from "./access/keys.ts";
import type { LOCAL_ROUTES } from "./local.ts";
import type { MAINTENANCE_ROUTES } from "./maintenance.ts";
import type { NODE_ROUTES } from "./nodes.ts";
import type { ONE_OFF_ROUTES } from "./jobs/one-off.ts";
import type { OUTPUT_ROUTES } from "./output.ts";
import type { OVERLAY_ROUTES } from "./overlay.ts";
import type { PROGRAM_ROUTES } from "./programs.ts";
import type { RECEIVER_ROUTES } from "./receivers.ts";
import type { REGISTRY_ROUTES } from "./registries.ts";
import type { REQUEST_ROUTES } from "./requests.ts";
import type { SECRET_ROUTES } from "./secrets.ts";
import type { TASK_ROUTES } from "./tasks.ts";
import type { TOKEN_ROUTES } from "./access/tokens.ts";
import type { UPGRADE_ROUTES } from "./upgrade.ts";
import type { USAGE_ROUTES } from "./usage.ts";
import type { SNAPSHOT_ROUTES } from "./data/snapshots.ts";
import type { VOLUME_DATA_ROUTES } from "./data/volume-data.ts";
import type { VOLUME_ROUTES } from "./data/volumes.ts";
import type { WHAT_IF_ROUTES } from "./what-if.ts";
import type { GIT_ROUTES } from "./git.ts";
import type { VARIABLE_ROUTES } from "./jobs/variables.ts";

/* What a client sends to each route and gets back. These are only types, so it loads no schema. */

type Tables = typeof API_CA_ROUTES &
  typeof ARTIFACT_ROUTES &
  typeof BACKUP_ROUTES &
  typeof CLONE_ROUTES &
  typeof CLUSTER_ROUTES &
  typeof CONFIG_ROUTES &
  typeof DOCTOR_ROUTES &
  typeof HISTORY_ROUTES &
  typeof INGRESS_ROUTES &
  typeof JOB_ROUTES &
  typeof KEY_ROUTES &
  typeof LOCAL_ROUTES &
  typeof MAINTENANCE_ROUTES &
  typeof NODE_ROUTES &
  typeof ONE_OFF_ROUTES &
  typeof OUTPUT_ROUTES &
  typeof OVERLAY_ROUTES &
  typeof PROGRAM_ROUTES &
  typeof RECEIVER_ROUTES &
  typeof GIT_ROUTES &
  typeof VARIABLE_ROUTES &
  typeof REGISTRY_ROUTES &
  typeof REQUEST_ROUTES &
  typeof SECRET_ROUTES &
  typeof TASK_ROUTES &
  typeof TOKEN_ROUTES &
  typeof UPGRADE_ROUTES &
  typeof USAGE_ROUTES &
  typeof SNAPSHOT_ROUTES &
  typeof VOLUME_DATA_ROUTES &
  typeof VOLUME_ROUTES &
  typeof WHAT_IF_ROUTES;

type Route = Tables[keyof Tables];
type Routes = { [Each in Route as `${Each["method"]} ${Each["path"]}`]: Each };

/** The paths that have a route with this method, this kind of answer and these other parts. */
export type PathOf<Method, Kind = "one" | "list", Parts = unknown> = Extract<
  Route,
  { method: Method; answer: { kind: Kind } } & Parts
>["path"];

/** The reads that a node can answer without a manager. */
export type StalePath = PathOf<"GET", "one" | "list", { query: { shape: { consistency: {} } } }>;

/** A parameter is text on the wire, but may be given as the number or boolean that it means. */
type Value<Schema> =
  | (unknown extends z.input<Schema> ? string : z.input<Schema>)
  | Extract<z.output<Schema>, number | boolean | undefined>;

/** Makes optional what may be undefined. */
type Fields<All> = Partial<All> & {
  [Name in keyof All as undefined extends All[Name] ? never : Name]: All[Name];
};
type Values<Shape> = Fields<{ readonly [Name in keyof Shape]: Value<Shape[Name]> }>;

type Body<Of extends Route> = Of["maxBytes"] extends number
  ? { readonly body: Uint8Array }
  : unknown extends z.input<Of["body"]>
    ? unknown
    : Fields<{ readonly body: Immutable<z.input<Of["body"]>> }>;

/** The parameters of the path and the query, and the `body`, for a key like `GET /v1/jobs`. */
export type InputOf<Key> = Key extends keyof Routes
  ? Values<Routes[Key]["params"]["shape"] & Routes[Key]["query"]["shape"]> & Body<Routes[Key]>
  : never;

/** The answer of a route, or one line of it if it is a stream. */
export type AnswerOf<Key> = Key extends keyof Routes ? Data<Routes[Key]["answer"]> : unknown;

type Data<Answer> = Answer extends { kind: infer Kind; schema: infer Schema extends z.ZodType }
  ? Kind extends "list"
    ? readonly DataOf<Schema>[]
    : DataOf<Schema>
  : never;

/** The paths that can be read without any parameter. */
export type PlainPath = Exclude<PathOf<"GET">, `${string}{${string}`>;
