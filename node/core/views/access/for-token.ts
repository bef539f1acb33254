import { type Fault, fault } from "../../../../lib/errors.ts";
import { isObject } from "../../../../lib/json.ts";
import {
  refuseChange,
  refuseClone,
  refuseCommand,
  refuseEntering,
  refuseSubmission,
} from "../../../../state/access/deploy.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { taskId } from "../../../../state/ids.ts";
import {
  coversJob,
  foreignJobFault,
  hasRole,
  limitFault,
  roleFault,
  type Token,
  unseenJobFault,
  validToken,
  withoutForeignNames,
} from "../../../../state/tokens.ts";
import { QUERY_RULES, type QueryRule } from "../../access/queries.ts";
import type { Query } from "../../request.ts";
import { noSuchTask, ok, type QueryResult } from "../answer.ts";
import { jobSecretName } from "../../../../state/names.ts";

/* Limits the answers to queries to what the holder of a token may see. */

/** Whether a job, service or slot with this name is the token's. Anything but a text is not. */
type IsOwn = (name: unknown) => boolean;

/** `answer` gives the answer for an admin. It is not called if the token may not ask. */
export function answerToken(
  state: ClusterState,
  { id, dateMs }: { readonly id: string; readonly dateMs: number },
  query: Query,
  answer: () => QueryResult,
): QueryResult {
  const token = validToken(state.tokens.get(id), dateMs);
  if ("code" in token) return refused(token);
  if (token.role === "admin") return answer();
  const rule = QUERY_RULES[query.kind];
  if (rule === undefined || !hasRole(token, rule.role))
    return refused(roleFault(token, "read this"));
  const lack = grantsFault(state, token, query);
  if (lack !== null) return refused(lack);
  const result = token.jobs.length === 0 ? answer() : ofOwnJobs(state, token, query, rule, answer);
  if (result.kind === "refused")
    return refused(withoutForeignNames(token, result.fault, state.jobs));
  if (query.kind === "conditions") return ok(rowsOf(result.body).map(forNonAdmin));
  // Notices name jobs that the token may not see, and only an admin can finalize.
  if (query.kind === "cluster" && isObject(result.body))
    return ok({ ...result.body, notices: undefined });
  const hasRoutes = query.kind === "job" || query.kind === "jobs";
  return hasRoutes && token.role === "view" ? ok(withoutHeaders(result.body)) : result;
}

/** A question about a change gets the same refusal as the change. */
function grantsFault(state: ClusterState, token: Token, query: Query): Fault | null {
  if (query.kind === "job-plan") return refuseSubmission(state, token, query.command);
  if (query.kind === "verb-plan")
    return refuseCommand(state, token, query.command.kind, query.command);
  if (query.kind === "submission-access") return refuseSubmission(state, token, query);
  // Whoever may change a job can have its tasks print its variables anyway.
  if (query.kind === "job-secrets" && state.secrets.has(jobSecretName("env", query.job)))
    return refuseChange(state, token, query.job);
  // The record of a verification outlasts its job, and quotes its output.
  const clone = query.kind === "clone" ? state.clones.get(query.job) : undefined;
  if (clone?.purpose === "verify" && !coversJob(token, clone.of, state.jobs))
    return unseenJobFault(token, clone.name);
  if (query.kind === "clone-access") return refuseClone(state, token, query);
  if (query.kind !== "task-access") return null;
  return refuseEntering(state, token, state.tasks.get(taskId(query.task)));
}

function ofOwnJobs(
  state: ClusterState,
  token: Token,
  query: Query,
  { reach }: QueryRule,
  answer: () => QueryResult,
): QueryResult {
  if (reach === "no jobs") return answer();
  if (reach === "all jobs") return refused(limitFault(token));
  const isOwn: IsOwn = (name) =>
    typeof name === "string" && coversJob(token, name.split(".", 1)[0] ?? "", state.jobs);
  const job = jobOf(query);
  if (job !== null && !coversJob(token, job, state.jobs))
    return refused((reach === "submitted job" ? foreignJobFault : unseenJobFault)(token, job));
  if (reach === "named job" || reach === "submitted job")
    return job === null ? refused(limitFault(token)) : answer();
  if ("volume" in query && query.volume !== null) return ownVolume(query.volume, answer(), isOwn);
  const result = answer();
  if (result.kind === "refused") {
    // The refusal would tell that no foreign job has such a service either.
    return job === null && "service" in result.fault.details ? ok([]) : result;
  }
  if (reach === "list") return ok(ownRows(result.body, isOwn));
  const isMine = isObject(result.body) && isOwn(result.body["slot"]);
  return isMine ? result : noSuchTask("task" in query ? (query.task ?? "") : "");
}

function jobOf(query: Query): string | null {
  if ("spec" in query) return query.spec.name;
  if (query.kind === "job-plan") return query.command.spec.name;
  if (query.kind === "verb-plan") return query.command.job;
  return "job" in query ? query.job : null;
}

/** A foreign volume and a missing one get the same answer. */
function ownVolume(volume: string, result: QueryResult, isOwn: IsOwn): QueryResult {
  const own = result.kind === "ok" ? ownRows(result.body, isOwn) : [];
  const lists = isObject(own) ? Object.values(own) : [own];
  if (lists.some((list) => rowsOf(list).length > 0)) return ok(own);
  return refused(fault("not-found", `The token's jobs have no volume "${volume}"`, "", { volume }));
}

function ownRows(body: unknown, isOwn: IsOwn): unknown {
  const own = (list: unknown): unknown =>
    rowsOf(list)
      .filter((row) => isOwnRow(row, isOwn))
      .map((row) => withOwnCauses(row, isOwn));
  if (!isObject(body)) return own(body);
  return { volumes: own(body["volumes"]), kept: own(body["kept"]), unmeasured: {} };
}

/** Services of foreign jobs may share the data of an operation, and so decide its outcome. */
function withOwnCauses(row: unknown, isOwn: IsOwn): unknown {
  if (!isObject(row) || !isObject(row["outcome"])) return row;
  const hidden = { cause: "It belongs to another job", task: null, remedy: null, diagnosis: null };
  const conditions = rowsOf(row["outcome"]["conditions"]).map((each) =>
    isObject(each) && !isOwnRow(each, isOwn) ? Object.assign({}, each, hidden) : each,
  );
  return { ...row, outcome: { ...row["outcome"], conditions } };
}

function isOwnRow(row: unknown, isOwn: IsOwn): boolean {
  if (!isObject(row)) return false;
  const { job, name, subject, volumes } = row;
  if (isObject(subject))
    return subject["kind"] === "cluster" || subject["kind"] === "node" || isOwn(subject["name"]);
  if (Array.isArray(volumes))
    return volumes.length > 0 && volumes.every((each) => isOwnRow(each, isOwn));
  return isOwn("job" in row ? job : name);
}

function rowsOf(list: unknown): readonly unknown[] {
  return Array.isArray(list) ? list : [];
}

/**
 * The cause of a failed delivery may quote the receiver's address or its answer. `orch backup ls`
 * would refuse the token.
 */
function forNonAdmin(condition: unknown): unknown {
  if (!isObject(condition)) return condition;
  const { code, diagnosis } = condition;
  if (isObject(diagnosis) && rowsOf(diagnosis["arguments"])[0] === "backup")
    return { ...condition, diagnosis: null };
  if (code !== "receiver-failing") return condition;
  return { ...condition, cause: "Only an admin sees why", diagnosis: null };
}

/** Hides the values in the `headers` of all routes in a view, because they may be keys. */
export function withoutHeaders(view: unknown): unknown {
  if (Array.isArray(view)) return view.map(withoutHeaders);
  if (!isObject(view)) return view;
  const entries = Object.entries(view).map(([key, value]) =>
    key === "headers" && isObject(value)
      ? [key, Object.fromEntries(Object.keys(value).map((name) => [name, "(hidden)"]))]
      : [key, withoutHeaders(value)],
  );
  return Object.fromEntries(entries);
}

function refused(reason: Fault): QueryResult {
  return { kind: "refused", fault: reason };
}
