import type { Millis } from "../lib/millis.ts";
import { advice, type Clock, type Draft } from "./condition.ts";

/** A service whose tasks run, while none of them is active. */
export interface Vacancy {
  readonly service: string;
  /** The date since which that is so. */
  readonly sinceMs: Millis;
  /** One of these tasks, and the command of its active check. */
  readonly task: string;
  readonly argv: readonly string[];
}

/** A planned switch to another replica is over by then. */
const VACANCY_MS = 10_000;

export function vacancyText(job: string, { service }: Vacancy): string {
  return `no task of ${job}.${service} passes its active check, so its name leads nowhere`;
}

export function vacancyDraft(job: string, vacancy: Vacancy, clock: Clock): Draft {
  const { service, sinceMs, task, argv } = vacancy;
  return {
    code: "none-active",
    severity: clock.isPast(sinceMs + VACANCY_MS) ? "critical" : "progress",
    summary: `${job}.${service} has no active task`,
    cause: vacancyText(job, vacancy),
    task,
    diagnosis: advice("Run the check yourself", "exec", task, "--", ...argv),
  };
}
