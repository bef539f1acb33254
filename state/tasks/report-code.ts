import type { TaskMessage } from "./reason.ts";
import type { TaskReport } from "./task.ts";

/** What a worker's message says, for programs. `reportCodeSchema` explains each code. */
export type ReportCode = Exclude<TaskReport["code"], "other" | undefined>;

/** A task, its view or its report. */
interface Reported {
  readonly state: string;
  readonly message: TaskMessage;
  readonly code?: TaskReport["code"] | null | undefined;
  readonly image?: string | null;
  readonly spec?: { readonly image: string | null };
  readonly usedVolumes?: readonly string[];
}

/** The messages of feature levels 1 and 2. Replicated rules use them, so they must not change. */
const OLD_MESSAGES: readonly (readonly [ReportCode, RegExp])[] = [
  ["pulling", /^pulls /],
  ["restarted", /^restarted after a failure: /],
  ["not-healthy-yet", /^its health check has not passed yet$/],
  ["unhealthy", /^(restarting[^:]*: )?its health check fails/],
  ["out-of-memory", /exited( with code \d+)? \(out of memory\)/],
  ["exited", /^(restarting[^:]*: )?exited with code \d+$/],
];

/**
 * Returns what the task's worker has reported, or null if that has no code. Before feature level 3
 * nodes send only a message, and this is the only place that may read its wording.
 */
export function reportCode(task: Reported): ReportCode | null {
  const { code, message } = task;
  if (code !== undefined) return code === "other" ? null : code;
  if (typeof message !== "string" || message === "") return null;
  if (task.state !== "rejected")
    return OLD_MESSAGES.find(([, pattern]) => pattern.test(message))?.[0] ?? null;
  if (message.includes(`"${(task.spec ?? task).image}"`)) return "image-missing";
  return task.usedVolumes?.some((name) => message.includes(name)) ? "volume-missing" : null;
}

/** This message is its own code, because feature level 4 has none for it. It must not change. */
export const STOPPED_OUTSIDE =
  "stopped through Docker; it waits up to an hour for `docker start`, or for `orch restart`";

/** Call this before replacing a message, because the old code would not describe the new one. */
export function withoutCode<T extends Pick<TaskReport, "code">>(reported: T): Omit<T, "code"> {
  const { code: _dropped, ...rest } = reported;
  return rest;
}
