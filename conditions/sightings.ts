import type { Condition } from "../contract/conditions.ts";
import type { Millis } from "../lib/millis.ts";
import { parseIsoTime } from "../lib/time.ts";
import { isProblem } from "./condition.ts";
import { isAwayCode } from "./planned.ts";
import { TROUBLES } from "./tasks.ts";

/** A problem that is back within this time has not ended. */
export const GAP_MS = 30_000;
/** How long an ended problem is remembered. */
export const MEMORY_MS = 3_600_000;
/** For at most this long, a problem has not ended while its subject is only on its way. */
const PENDING_MS = 120_000;

interface Sighting {
  /** How long it has lasted, and how long as a critical one. Gaps and planned work add nothing. */
  readonly forMs: number;
  readonly criticalForMs: number;
  readonly lastMs: Millis;
}

/** A problem of the present that no planned work explains. */
export interface Problem extends Sighting {
  readonly condition: Condition;
}

const FAMILIES: ReadonlyMap<string, string> = new Map([
  ...[...TROUBLES, "starting"].map((code) => [code, "tasks"] as const),
  ["task-sick", "server-errors"],
]);

/** A problem stays the same one while its code moves within a family. */
export function problemKey({
  subject,
  code,
}: Pick<Condition, "subject"> & { code: string }): string {
  const family = isAwayCode(code) ? "away" : (FAMILIES.get(code) ?? code);
  return `${subject.kind} ${subject.name} ${family}`;
}

/** Measures how long problems last. Each manager begins anew. Times are by the cluster clock. */
export class Sightings {
  readonly #seen: Map<string, Sighting> = new Map();
  readonly #beganMs: Millis;
  #lookedMs: Millis | null = null;
  /** The keys of what is no problem yet, such as an outage in its first seconds. */
  #pending: ReadonlySet<string> = new Set();

  constructor(timeMs: Millis) {
    this.#beganMs = timeMs;
  }

  /** Takes all present conditions, and returns the problems in the same order. */
  look(
    conditions: readonly Condition[],
    isPlanned: (condition: Condition) => boolean,
    timeMs: Millis,
    dateOffsetMs: number,
  ): readonly Problem[] {
    const problems = new Map<string, Problem>();
    for (const condition of conditions.filter(isProblem)) {
      const [key, { since, severity }] = [problemKey(condition), condition];
      if (problems.has(key)) continue;
      const old = this.#seen.get(key);
      const before = old && timeMs - old.lastMs <= GAP_MS ? old : undefined;
      // What has lasted under the previous manager counts too.
      const ageMs = since === null ? 0 : timeMs + dateOffsetMs - parseIsoTime(since);
      const sinceLookMs = before?.lastMs === this.#lookedMs ? timeMs - before.lastMs : 0;
      const addedMs = this.#lookedMs === null ? Math.max(0, ageMs) : sinceLookMs;
      const forMs = (before?.forMs ?? 0) + addedMs;
      const criticalForMs = (before?.criticalForMs ?? 0) + (severity === "critical" ? addedMs : 0);
      const sighting = { forMs, criticalForMs, lastMs: timeMs };
      if (isPlanned(condition)) this.#seen.set(key, { ...sighting, forMs: 0, criticalForMs: 0 });
      else {
        this.#seen.set(key, sighting);
        problems.set(key, { ...sighting, condition });
      }
    }
    for (const [key, { lastMs }] of this.#seen)
      if (timeMs - lastMs > MEMORY_MS) this.#seen.delete(key);
    this.#lookedMs = timeMs;
    this.#pending = new Set(conditions.filter((it) => it.severity === "progress").map(problemKey));
    return [...problems.values()];
  }

  /**
   * For how long a problem has been gone; 0 if it is there. A new manager takes a while to find all
   * problems, so it gives those that it has never seen a further `patienceMs`.
   */
  goneForMs(key: string, patienceMs: number): number {
    const lastMs = this.#seen.get(key)?.lastMs ?? this.#beganMs + patienceMs;
    const goneMs = Math.max(0, (this.#lookedMs ?? 0) - lastMs);
    return this.#pending.has(key) && goneMs < PENDING_MS ? 0 : goneMs;
  }
}
