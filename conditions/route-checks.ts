import { type Draft, logsOf } from "./condition.ts";

/* Says how the last check of a job's routes stands. */

/** A route that has not passed its check. */
export interface OpenCheck {
  readonly service: string;
  readonly route: string;
  /** Null until its probe has a result. */
  readonly failure: {
    readonly text: string;
    readonly task: string;
    /** Whether it has failed for so long that waiting does not help. */
    readonly isSteady: boolean;
    /** Whether the tasks of a removed service still serve in its place. */
    readonly isOnTrial: boolean;
  } | null;
}

/** Null until the check has failed a probe. */
export function checkDraft({ route, failure }: OpenCheck): Draft | null {
  if (failure === null) return null;
  const shared = { cause: failure.text, task: failure.task, diagnosis: logsOf(failure.task) };
  return failure.isSteady
    ? { ...shared, code: "server-errors", severity: "critical", summary: `${route} does not work` }
    : { ...shared, code: "starting", severity: "progress", summary: `${route} does not work yet` };
}
