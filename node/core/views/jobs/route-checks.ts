import type { OpenCheck } from "../../../../conditions/route-checks.ts";
import type { DomainView } from "../../../../contract/ingress.ts";
import type { Millis } from "../../../../lib/millis.ts";
import { failsSteadily } from "../../../../scheduler/rollout/answers.ts";
import {
  hasRecentData,
  type RouteCheck,
  routeChecks,
} from "../../../../scheduler/rollout/route-checks.ts";
import { startOf } from "../../../../scheduler/rollout/trial.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { type Answers, answerText, isFailure } from "../../../../state/ingress/answers.ts";
import { routeKey, routeName } from "../../../../state/ingress/routes.ts";
import { patienceMs } from "../../../../state/jobs/first-start.ts";
import type { Job } from "../../../../state/jobs/job.ts";

/** What the manager has last learned of a job's routes. `index`: the log entry that it reflects. */
export interface RouteSurvey {
  readonly index: number;
  readonly routes: readonly DomainView[];
  readonly probes: Answers["probes"];
}

/** A route that is not served for another reason has no check: its own state explains it. */
export function openChecks(
  state: ClusterState,
  job: Job,
  survey: RouteSurvey,
  timeMs: Millis,
): readonly OpenCheck[] {
  if (!job.spec.services.some(({ routes }) => routes)) return [];
  const served = new Set(survey.routes.filter((it) => it.state === "serving").map(routeKey));
  return routeChecks(state, job, hasRecentData(state)).flatMap((check) => {
    const which = { service: check.service.name, route: routeName(check.route) };
    if (survey.index < check.index) return { ...which, failure: null };
    if (!served.has(routeKey(check.route)) || check.probes.length === 0) return [];
    const failure = failureOf(check, survey.probes, timeMs);
    return failure === "none" ? [] : { ...which, failure };
  });
}

function failureOf(
  { service, probes }: RouteCheck,
  results: Answers["probes"],
  timeMs: Millis,
): OpenCheck["failure"] | "none" {
  const known = probes.flatMap(({ id, task }) => {
    const probed = results.get(id);
    if (probed === undefined || probed.isPending || probed.status === null) return [];
    return { task, probed, status: probed.status };
  });
  if (known.some(({ status }) => !isFailure(status))) return "none";
  const [first] = known;
  if (first === undefined) return null;
  const isSteady = known.every(({ task, probed }) =>
    failsSteadily(probed, task, service, timeMs >= startOf(task) + patienceMs(service)),
  );
  const text = `It gives ${answerText(first.status)}`;
  return { text, task: first.task.id, isSteady, isOnTrial: first.task.trial !== undefined };
}
