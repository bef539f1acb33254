import type { JobView } from "../../../contract/jobs/jobs.ts";
import { composeSearch, takeOverView } from "./data/take-over.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { ConditionCache } from "./condition-cache.ts";
import { unreachable } from "../../../lib/assert.ts";
import { presentBuilds } from "../../../state/apply/jobs/build-records.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { taskId } from "../../../state/ids.ts";
import type { Query, SecretQuery } from "../request.ts";
import {
  dateMsOf,
  inOrder,
  noSuchJob,
  noSuchNode,
  noSuchTask,
  ok,
  type QueryContext,
  type QueryResult,
  type ViewContext,
} from "./answer.ts";
import { clusterView } from "./cluster.ts";
import { listConfigs, showConfig } from "./configs/config.ts";
import { answerHistory } from "./jobs/history.ts";
import { pathSearch } from "./data/host-paths.ts";
import { guardedBy, overlappingJobs } from "./ingress/routes.ts";
import { jobSpecView, jobView } from "./jobs/job.ts";
import { drainView, rebalanceView } from "./nodes/maintenance.ts";
import { architecturesFor, eligibleNodes, nodeView } from "./nodes/node.ts";
import {
  listNetworks,
  listProxied,
  listServices,
  newPorts,
  yieldedPorts,
} from "./overlay/overlay.ts";
import { findPath } from "./overlay/path.ts";
import { answerPlan, answerVerbPlan } from "./jobs/plan.ts";
import { listTasks, newestOfSlot, taskView } from "./tasks/task.ts";
import { listOperations } from "./data/operations.ts";
import { withOutcomes } from "./jobs/services-back.ts";
import { recoveryPlan } from "./data/recovery-plan.ts";
import { volumeData } from "./data/volume-data.ts";
import { listVolumes } from "./data/volumes.ts";
import { answerWhatIf } from "./nodes/what-if.ts";
import { whyNotView } from "./tasks/why-not.ts";
import { slotOf, whyView } from "./tasks/why.ts";
import { volumeUsers } from "./data/volume-users.ts";
import { listBackupTargets } from "./data/backup-targets.ts";
import { dataWarnings } from "./data/warnings.ts";
import { forgetPlan } from "./data/forget-plan.ts";
import { listReceivers } from "./receivers.ts";
import { findHolder, listTokens } from "./access/tokens.ts";
import { listReboots, planReboots, rebootFacts } from "./nodes/reboots.ts";
import { presentSpec } from "./jobs/present-spec.ts";
import { deploymentSnapshot, listSnapshots, restorePlan } from "./data/snapshots.ts";
import { cloneView, isolationField } from "./data/clones.ts";
import { isolationOf } from "../../../state/data/clones.ts";
import { listPorts, portWarnings } from "./overlay/ports.ts";
import { mirrorConditions, mirroringField } from "./data/mirroring.ts";
import { worstFirst } from "../../../conditions/condition.ts";
import { listDeployments, listRepositories, runLog } from "./git.ts";
import { jobSecrets } from "./jobs/job-secrets.ts";

/** These need nothing but the state. */
const OF_STATE = [
  "present-spec",
  "job-created",
  "clone-terms",
  "guarded-by",
  "overlapping-jobs",
  "job-history",
  "job-versions",
  "task",
  "tasks",
  "services",
  "networks",
  "ports",
  "port-warnings",
  "path",
  "proxied",
  "config",
  "configs",
  "secret",
  "secrets",
  "new-ports",
  "yielded-ports",
  "eligible-nodes",
  "architectures",
  "present-builds",
  "path-search",
  "compose-search",
  "take-over",
  "job-secrets",
  "deployments",
  "run-log",
] as const;
type StateQuery = Extract<Query, { kind: (typeof OF_STATE)[number] }>;
const STATE_KINDS: ReadonlySet<string> = new Set(OF_STATE);

/** Answers a query from this node's state. Lists are sorted by name, and tasks by slot and age. */
export function answerQuery(
  state: ClusterState,
  query: Exclude<Query, SecretQuery>,
  context: QueryContext,
  conditions: ConditionCache = new ConditionCache(state, false),
): QueryResult {
  if (isOfState(query)) return answerFromState(state, query);
  switch (query.kind) {
    case "nodes":
      return ok(inOrder(state.nodes.values()).map((node) => nodeView(state, node, context)));
    case "node":
    case "drain":
    case "what-if":
      return showNode(state, query, context);
    case "rebalance":
      if (query.job !== null && !state.jobs.has(query.job)) return noSuchJob(state, query.job);
      return ok(rebalanceView(state, query.job, context.timeMs));
    case "jobs":
    case "job":
    case "job-spec":
      return showJobs(state, query, context, conditions);
    case "conditions":
      return ok(conditions.all(context));
    case "receivers":
      return ok(listReceivers(state, context.timeMs));
    case "repositories":
      return ok(listRepositories(state, context.timeMs));
    case "submission-access":
    case "task-access":
    case "clone-access":
      return ok(null);
    case "tokens":
      return ok(listTokens(state, dateMsOf(state, context)));
    case "token-holder":
      return findHolder(state, query.digest, dateMsOf(state, context));
    case "reboots":
      return ok(listReboots(rebootFacts(state, context, conditions.all(context))));
    case "reboot-plan":
      return ok(planReboots(rebootFacts(state, context, conditions.all(context)), query.nodes));
    case "job-plan":
      return answerPlan(state, query.command, context);
    case "verb-plan":
      return answerVerbPlan(state, query.command, context);
    case "why":
      return explain(state, query, context);
    case "volumes":
    case "volume-users":
    case "volume-data":
    case "volume-forget-plan":
    case "data-operations":
    case "recovery-plan":
    case "backup-targets":
    case "snapshots":
    case "snapshot-plan":
    case "clone":
      return answerForData(state, query, context, conditions);
    case "cluster":
      return ok(clusterView(state, context));
    default:
      return unreachable(query);
  }
}

function isOfState(query: Query): query is StateQuery {
  return STATE_KINDS.has(query.kind);
}

function answerFromState(state: ClusterState, query: StateQuery): QueryResult {
  switch (query.kind) {
    case "present-spec":
      return ok({ spec: presentSpec(state.jobs.get(query.job)?.spec, query.near) });
    case "job-created": {
      const job = state.jobs.get(query.job);
      return ok(job === undefined ? null : { createdIndex: job.createdIndex });
    }
    case "clone-terms": {
      const { purpose, of, without, domain, allowed } = isolationOf(state, query.job) ?? {};
      return ok(purpose === "clone" ? { purpose, of, without, domain, allowed } : null);
    }
    case "guarded-by":
      return ok(guardedBy(state, query.secret));
    case "overlapping-jobs":
      return ok(overlappingJobs(state, query.domains));
    case "job-history":
    case "job-versions":
      return state.jobs.has(query.job) ? answerHistory(state, query) : noSuchJob(state, query.job);
    case "tasks":
      return listTasks(state, query);
    case "task":
      return showTask(state, query.task);
    case "services":
      return ok(listServices(state));
    case "networks":
      return listNetworks(state, query.network);
    case "ports":
      return ok(listPorts(state, query.listeners));
    case "port-warnings":
      return ok(portWarnings(state, query.job));
    case "path":
      return findPath(state, query);
    case "proxied":
      return listProxied(state, query.task);
    case "configs":
    case "secrets":
      return listConfigs(query.kind === "configs" ? "config" : "secret", state);
    case "config":
      return showConfig("config", state, query.config);
    case "secret":
      return showConfig("secret", state, query.secret);
    case "new-ports":
      return ok(newPorts(state, query.spec));
    case "yielded-ports":
      return ok(yieldedPorts(state, query.job));
    case "eligible-nodes":
      return ok(eligibleNodes(state, query.service));
    case "architectures":
      return ok(query.spec.services.map((service) => architecturesFor(state, service)));
    case "present-builds":
      return ok(presentBuilds(state.jobs.get(query.spec.name), query.spec));
    case "compose-search":
      return ok(composeSearch(state, query));
    case "take-over":
      return ok({ takeOver: takeOverView(state, query.job) });
    case "job-secrets":
      return ok(jobSecrets(state, query.job));
    case "deployments":
      return listDeployments(state, query.job);
    case "run-log":
      return runLog(state, query);
    case "path-search":
      return ok(pathSearch(state, query.spec));
    default:
      return unreachable(query);
  }
}

function showNode(
  state: ClusterState,
  query: Extract<Query, { kind: "node" | "drain" | "what-if" }>,
  context: QueryContext,
): QueryResult {
  const node = state.findNode(query.node);
  if (node === undefined) return noSuchNode(state, query.node);
  if (query.kind === "what-if") return answerWhatIf(state, node, context);
  return ok(query.kind === "node" ? nodeView(state, node, context) : drainView(state, node));
}

function answerForData(
  state: ClusterState,
  query: Extract<
    Query,
    {
      kind:
        | `${"volume" | "snapshot"}${string}`
        | "data-operations"
        | "recovery-plan"
        | "clone"
        | "backup-targets";
    }
  >,
  context: QueryContext,
  { surveyOf }: ConditionCache,
): QueryResult {
  switch (query.kind) {
    case "volumes":
      return listVolumes(state, query.volume);
    case "volume-users":
      return ok(volumeUsers(state));
    case "backup-targets":
      return ok(listBackupTargets(state));
    case "snapshots":
      return listSnapshots(state, query.job);
    case "snapshot-plan":
      return restorePlan(state, query);
    case "clone": {
      const clone = state.clones.get(query.job);
      return ok(clone === undefined ? null : cloneView(state, clone));
    }
    case "volume-forget-plan":
      return forgetPlan(state, query);
    case "volume-data":
      return volumeData(state, query.volume, context);
    case "data-operations": {
      const operations = listOperations(state, query.index, context);
      return ok(
        query.index === null
          ? operations
          : withOutcomes(state, operations, context.timeMs, surveyOf),
      );
    }
    case "recovery-plan":
      return recoveryPlan(state, query, context.timeMs);
    default:
      return unreachable(query);
  }
}

function showJobs(
  state: ClusterState,
  query: Extract<Query, { kind: "jobs" | "job" | "job-spec" }>,
  context: QueryContext,
  conditions: ConditionCache,
): QueryResult {
  const { timeMs } = context;
  conditions.outdated(timeMs);
  const ofMirrors = Map.groupBy(mirrorConditions(state, context), ({ subject }) => subject.name);
  const view = (job: Job): JobView => ({
    ...(query.kind === "job-spec" ? jobSpecView : jobView)(state, job, timeMs),
    conditions: worstFirst([
      ...conditions.ofJob(job.name, timeMs),
      ...(ofMirrors.get(job.name) ?? []),
    ]),
    ...isolationField(state, job.name),
    ...(query.kind !== "jobs" && dataWarnings(state, job.spec)),
    ...(query.kind !== "jobs" && mirroringField(state, job, context)),
    ...(query.kind !== "jobs" && deploymentSnapshot(state, job)),
  });
  if (query.kind === "jobs") return ok(inOrder(state.jobs.values()).map(view));
  const job = state.jobs.get(query.job);
  return job === undefined ? noSuchJob(state, query.job) : ok(view(job));
}

function showTask(state: ClusterState, name: string): QueryResult {
  const task = state.tasks.get(taskId(name)) ?? newestOfSlot(state, name);
  return task === undefined ? noSuchTask(name) : ok(taskView(state, task));
}

function explain(
  state: ClusterState,
  query: Extract<Query, { kind: "why" }>,
  context: ViewContext,
): QueryResult {
  const task =
    state.tasks.get(taskId(query.task)) ??
    newestOfSlot(state, query.task) ??
    newestOfSlot(state, slotOf(state, query.task));
  if (task === undefined) return noSuchTask(query.task);
  if (query.node === null) return ok(whyView(state, task));
  const node = state.findNode(query.node);
  return node ? ok(whyNotView(state, task, node, context)) : noSuchNode(state, query.node);
}
