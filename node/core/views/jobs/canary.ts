import type { CanaryView } from "../../../../contract/jobs/jobs.ts";
import { shortDuration } from "../../../../lib/duration.ts";
import { ENOUGH_REQUESTS } from "../../../../scheduler/rollout/canary-verdict.ts";
import { type Canary, NO_REQUESTS, tallyText } from "../../../../state/jobs/canary.ts";
import type { Rollout } from "../../../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";

/** Returns the field `canary` of a rollout's view. One that has failed is the rollout's failure. */
export function canaryField(
  { canary, state }: Rollout,
  { canary: config }: ServiceSpec,
): { readonly canary?: CanaryView } {
  if (canary === undefined) return {};
  const { atMs: _atMs, ...tally } = canary.tally ?? { ...NO_REQUESTS, atMs: 0 };
  const figures = `it has ${tallyText(tally)}`;
  if (canary.outcome !== undefined) {
    const what = canary.outcome === "passed" ? "has passed" : "was promoted without a verdict";
    const message = `the canary ${what}${canary.tally === undefined ? "" : `: ${figures}`}`;
    return { canary: { state: canary.outcome, ...tally, message } };
  }
  if (state !== "running" || config === undefined) return {};
  const { servesAtMs, isOverdue } = canary;
  const share = `${config.percent}% of the requests`;
  const serving = isOverdue
    ? `the canary has had too few requests for a verdict: ${figures}. It needs ${ENOUGH_REQUESTS} good answers, and more to explain errors. Until then it gets ${share}`
    : `the canary gets ${share} for ${shortDuration(config.forMs)}; ${figures}`;
  const message = servesAtMs === undefined ? idleText(canary) : serving;
  const usual = servesAtMs === undefined ? "starting" : "serving";
  return { canary: { state: isOverdue ? "undecided" : usual, ...tally, message } };
}

function idleText({ slots, suspectedAtMs, attemptAtMs }: Canary): string {
  if (suspectedAtMs !== undefined)
    return "the canary's task has failed, and is blamed unless the old tasks fail too";
  return slots.length === 0 && attemptAtMs !== undefined
    ? "the canary waits until an old task and the job's services with volumes are healthy"
    : "the canary gets no requests until its task is ready";
}
