import type { TaskId } from "../ids.ts";
import type { Rollout } from "../jobs/rollout.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type { sickTaskSchema } from "../schemas/ingress/answers.ts";
import type { ServiceSpec } from "../spec.ts";
import type { Protocol, Route } from "./routes.ts";

/* What probes and visitors get from tasks. See decisions 0133 and 0134. */

export interface SickTask extends DataOf<typeof sickTaskSchema> {}

/** The status of a request that has got no answer. */
export const NO_ANSWER = 0;
/** A release is probed at so many of its routes. */
const MAX_PROBED_ROUTES = 5;

export interface Reading {
  /** Null if the task's node has not told it. */
  readonly status: number | null;
  /** Set if the task speaks this protocol instead of its route's. */
  readonly expects?: Protocol | undefined;
}

export interface Probed extends Reading {
  /** For how long it has failed without an excuse, and for how long with nothing but 500. */
  readonly forMs: number;
  readonly brokenMs: number;
  /** Whether its first probe is still under way. */
  readonly isPending: boolean;
}

/** What the manager has learned outside the log. */
export interface Answers {
  /** By `probeId`. */
  readonly probes: ReadonlyMap<string, Probed>;
  readonly sick: ReadonlyMap<TaskId, SickTask>;
}

/** `afterIndex`: a log entry that may have changed the answer, so that earlier probes are void. */
export function probeId(
  task: { id: TaskId; attempts: number },
  route: string,
  afterIndex = 0,
): string {
  return `${task.id} ${task.attempts} ${route} ${afterIndex}`;
}

/** 501 and 505 say that the request was at fault. */
export function isFailure(status: number): boolean {
  return status === NO_ANSWER || (status >= 500 && status !== 501 && status !== 505);
}

export function answerText(status: number): string {
  return status === NO_ANSWER ? "no answer" : `the status ${status}`;
}

export function isChecked({ redirect, isChecked: wanted }: Route): boolean {
  return redirect === undefined && wanted !== false;
}

export function probedRoutes({ routes = [] }: ServiceSpec): readonly Route[] {
  return routes.filter(isChecked).slice(0, MAX_PROBED_ROUTES);
}

/** Names an update in the proxies. */
export function releaseId(job: string, { service, startedAtMs }: Rollout): string {
  return `${job}.${service}.${startedAtMs}.release`;
}

/**
 * The name of a tally of a release. With `4xx`, those answers are its errors. With `before`, it
 * compares all tasks with the time before the release.
 */
export function tallyId(release: string, kind: "5xx" | "4xx", when: "beside" | "before"): string {
  return `${release}/${kind}/${when}`;
}
