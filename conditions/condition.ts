import type { Advice, Condition } from "../contract/conditions.ts";
import { spanInWords, unitOf } from "../lib/data-words.ts";
import type { Millis } from "../lib/millis.ts";
import { isoTime } from "../lib/time.ts";
import { sentences } from "../lib/words.ts";

export type Severity = Condition["severity"];
type Needed = "code" | "severity" | "summary" | "cause";
export type Draft = Pick<Condition, Needed> & Partial<Omit<Condition, "subject">>;

const SEVERITIES: readonly Severity[] = ["critical", "warning", "progress", "info"];
const ABSENT = { since: null, task: null, remedy: null, diagnosis: null } as const;

export function about(
  kind: Condition["subject"]["kind"],
  name: string,
  drafts: Iterable<Draft>,
): readonly Condition[] {
  return Array.from(drafts, ({ code, severity, summary, cause, ...rest }) => {
    const texts = { summary, cause: sentences(cause) };
    return { subject: { kind, name }, code, severity, ...texts, ...ABSENT, ...rest };
  });
}

export function advice(purpose: string, ...words: readonly string[]): Advice {
  return { purpose, arguments: words };
}

export const DOCTOR: Advice = advice("Check the machines", "doctor");

export function isProblem({ severity }: Pick<Condition, "severity">): boolean {
  return severity === "critical" || severity === "warning";
}

/** Null for a condition of a node or of the cluster. */
export function jobOf({ subject: { kind, name } }: Pick<Condition, "subject">): string | null {
  return kind === "job" || kind === "service" ? (name.split(".")[0] ?? name) : null;
}

/** Problems come first. Among them, those of machines come before those of jobs, their effects. */
export function worstFirst(conditions: readonly Condition[]): readonly Condition[] {
  return conditions.toSorted((a, b) => rank(a) - rank(b));
}

function rank(each: Condition): number {
  const group = isProblem(each) ? Number(jobOf(each) !== null) : 2;
  return group * SEVERITIES.length + SEVERITIES.indexOf(each.severity);
}

/** The cluster's date for one judgement. It notes when time alone would change the result. */
export class Clock {
  wakeAtMs: Millis = Infinity;
  readonly #nowMs: Millis;

  constructor(nowMs: Millis) {
    this.#nowMs = nowMs;
  }

  isPast(atMs: Millis): boolean {
    if (atMs > this.#nowMs) this.wakeAtMs = Math.min(this.wakeAtMs, atMs);
    return atMs <= this.#nowMs;
  }

  /** Returns an age in words. It counts no seconds, because each change needs a new judgement. */
  ageOf(atMs: Millis): string {
    if (!this.isPast(atMs + 120_000)) return "less than 2 minutes";
    const ageMs = this.#nowMs - atMs;
    const [unitMs] = unitOf(ageMs);
    this.isPast(this.#nowMs + unitMs - (ageMs % unitMs));
    return spanInWords(ageMs);
  }
}

export function logsOf(target: string): Advice {
  return advice("Read its output", "logs", "--tail", "50", target);
}

export function utcText(dateMs: Millis): string {
  return `${isoTime(dateMs).slice(0, 19).replace("T", " ")} UTC`;
}
