import type { Query } from "../request.ts";

/**
 * What the manager tells the holder of a `view` or `deploy` token. This is checked besides the
 * route, so a handler cannot pass on more than its caller may know.
 */
export interface QueryRule {
  readonly role: "view" | "deploy";
  /**
   * How the answer is limited for a token that has only some jobs. `no jobs`: it need not be.
   * `all jobs`: the query is refused. `named job`: a foreign job does not exist. `submitted job`: a
   * foreign job is refused. `task`: a foreign task does not exist. `list`: foreign rows are left
   * out.
   */
  readonly reach: "no jobs" | "all jobs" | "named job" | "submitted job" | "task" | "list";
}

const VIEW_ALL: QueryRule = { role: "view", reach: "all jobs" };
const VIEW_LIST: QueryRule = { role: "view", reach: "list" };
const SUBMISSION: QueryRule = { role: "deploy", reach: "submitted job" };

/** Only admins may ask a query that is missing here. */
export const QUERY_RULES: Readonly<Partial<Record<Query["kind"], QueryRule>>> = {
  cluster: { role: "view", reach: "no jobs" },
  nodes: { role: "view", reach: "no jobs" },
  node: { role: "view", reach: "no jobs" },
  job: { role: "view", reach: "named job" },
  "job-history": { role: "view", reach: "named job" },
  snapshots: { role: "view", reach: "named job" },
  clone: { role: "view", reach: "named job" },
  "clone-access": SUBMISSION,
  "clone-terms": SUBMISSION,
  "snapshot-plan": { role: "deploy", reach: "named job" },
  task: { role: "view", reach: "task" },
  why: { role: "view", reach: "task" },
  jobs: VIEW_LIST,
  deployments: VIEW_LIST,
  repositories: VIEW_LIST,
  tasks: VIEW_LIST,
  services: VIEW_LIST,
  conditions: VIEW_LIST,
  volumes: VIEW_LIST,
  "volume-data": VIEW_LIST,
  "data-operations": VIEW_LIST,
  networks: VIEW_ALL,
  ports: VIEW_ALL,
  drain: VIEW_ALL,
  rebalance: VIEW_ALL,
  "what-if": VIEW_ALL,
  reboots: VIEW_ALL,

  "job-spec": { role: "deploy", reach: "named job" },
  "job-versions": { role: "deploy", reach: "named job" },
  "overlapping-jobs": { role: "deploy", reach: "list" },
  "run-log": { role: "deploy", reach: "named job" },
  "job-secrets": SUBMISSION,
  "present-spec": SUBMISSION,
  "job-plan": SUBMISSION,
  "verb-plan": SUBMISSION,
  "submission-access": SUBMISSION,
  // `refuseEntering` checks the task's job.
  "task-access": { role: "deploy", reach: "no jobs" },
  "new-ports": SUBMISSION,
  "port-warnings": SUBMISSION,
  architectures: SUBMISSION,
  "present-builds": SUBMISSION,
  "path-search": SUBMISSION,
  "compose-search": SUBMISSION,
  "take-over": SUBMISSION,
};
