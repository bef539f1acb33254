import type { CanaryView } from "../../../contract/jobs.ts";
import { shortDuration } from "../../../lib/duration.ts";
import { ENOUGH_REQUESTS } from "../../../scheduler/rollout/canary-verdict.ts";
import { type Canary, NO_REQUESTS, tallyText } from "../../../state/jobs/canary.ts";
import type { Rollout } from "../../../state/jobs/rollout.ts";
import type { ServiceSpec } from "../../../state/spec.ts";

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
  const share = `the canary gets ${config.percent}% of the requests`;
  const term = isOverdue
    ? `until it has answered ${ENOUGH_REQUESTS}, and enough to tell its errors from chance`
    : `for ${shortDuration(config.forMs)}`;
  const message = servesAtMs === undefined ? idleText(canary) : `${share} ${term}; ${figures}`;
  const usual = servesAtMs === undefined ? "starting" : "serving";
  return { canary: { state: isOverdue ? "undecided" : usual, ...tally, message } };
}

function idleText({ slots, suspectedAtMs, beganAtMs }: Canary): string {
  if (suspectedAtMs !== undefined)
    return "the canary's task has failed, and is blamed unless the old tasks fail too";
  return slots.length === 0 && beganAtMs !== undefined
    ? "the canary waits until the old version and the services that it needs are healthy"
    : "the canary gets no requests until its task is ready";
}
