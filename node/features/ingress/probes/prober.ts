import { z } from "zod";
import { within } from "../../../../io/waits.ts";
import { protocolOf, PROTOCOLS } from "../../../../state/ingress/routes.ts";
import type { DataOf } from "../../../../state/schemas/data-of.ts";
import { nodeIdSchema, taskIdSchema } from "../../../../state/schemas/ids.ts";
import { routeSchema } from "../../../../state/schemas/ingress/ingress.ts";
import { OUTCOMES, type ProbeOutcome } from "./request.ts";

/** How long a program may show no sign of life, and how long a wrong one. */
const GRACE_MS = { starting: 60_000, wrong: 10_000 } as const;
const RETRY_MS = { first: 500, last: 60_000 } as const;
const REQUEST_MS = 30_000;
const ANSWER_MS = 500;

/** Asks a node whether a task answers the requests of a route. */
export const ROUTE_PROBE = {
  schema: z.object({
    kind: z.literal("route-probe"),
    task: taskIdSchema,
    node: nodeIdSchema,
    attempt: z.int(),
    route: routeSchema,
  }),
  answer: z.object({
    outcome: z.enum(OUTCOMES),
    /** On which a task listens that has refused the connection. */
    ports: z.array(z.int()),
    /** Whether its grace period is over. */
    isFailing: z.boolean(),
    /** Present if the answer was a server's error. */
    status: z.int().min(500).max(999).optional(),
  }),
} as const;
export interface Probe extends DataOf<typeof ROUTE_PROBE.schema> {}
export interface ProbeResult extends DataOf<typeof ROUTE_PROBE.answer> {}

export const UNANSWERED: ProbeResult = { outcome: "silent", ports: [], isFailing: false };

export function isGood({ outcome, status }: ProbeResult): boolean {
  return outcome === "answered" && status === undefined;
}

export function probeKey({ task, attempt, route }: Probe): string {
  return `${task} ${attempt} ${route.port} ${protocolOf(route)}`;
}

interface Parts {
  /** These two must not throw. */
  readonly request: (probe: Probe, limitMs: number) => Promise<ProbeOutcome | number>;
  readonly portsOf: (probe: Probe) => Promise<readonly number[]>;
  readonly exists: (probe: Probe) => boolean;
  readonly nowMs: () => number;
}

interface Entry {
  readonly probe: Probe;
  result: ProbeResult;
  failsAtMs: number;
  retryAtMs: number;
  running: Promise<void> | null;
}

/** Probes each attempt of a task until it answers well. A new manager finds the results here. */
export class Prober {
  readonly #parts: Parts;
  readonly #entries: Map<string, Entry> = new Map();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Sends a request if one is due. If that is slow, returns the result before it. */
  async check(probe: Probe): Promise<ProbeResult> {
    const entry = this.#entries.get(probeKey(probe)) ?? this.#add(probe);
    if (!isGood(entry.result) && this.#parts.nowMs() >= entry.retryAtMs)
      await within((entry.running ??= this.#probe(entry)), ANSWER_MS);
    return entry.result;
  }

  #add(probe: Probe): Entry {
    for (const [key, { probe: old, retryAtMs }] of this.#entries) {
      const isGone =
        old.task === probe.task ? old.attempt < probe.attempt : !this.#parts.exists(old);
      if (isGone && this.#parts.nowMs() > retryAtMs + RETRY_MS.last) this.#entries.delete(key);
    }
    const retryAtMs = this.#parts.nowMs();
    const failsAtMs = retryAtMs + GRACE_MS.starting;
    const entry = { probe, result: UNANSWERED, failsAtMs, retryAtMs, running: null };
    this.#entries.set(probeKey(probe), entry);
    return entry;
  }

  async #probe(entry: Entry): Promise<void> {
    const reply = await this.#parts.request(entry.probe, REQUEST_MS);
    const [outcome, error] =
      typeof reply === "number" ? (["answered", { status: reply }] as const) : [reply];
    const open = outcome === "refused" ? await this.#parts.portsOf(entry.probe) : [];
    const ports = open.filter((port) => port !== entry.probe.route.port);
    const nowMs = this.#parts.nowMs();
    entry.failsAtMs = Math.min(entry.failsAtMs, nowMs + graceMs(outcome, ports));
    const overdueMs = nowMs - entry.failsAtMs;
    // A refused connection leaves no line in the program's log, so it needs no backoff.
    const backoffMs = outcome === "refused" ? 0 : Math.min(RETRY_MS.last, overdueMs);
    entry.retryAtMs = nowMs + Math.max(RETRY_MS.first, backoffMs);
    entry.result = {
      outcome,
      ports,
      isFailing: outcome !== "answered" && overdueMs >= 0,
      ...error,
    };
    entry.running = null;
  }
}

export function graceMs(outcome: ProbeOutcome, ports: readonly number[]): number {
  if (outcome === "not-http" || PROTOCOLS.some((name) => name === outcome)) return 0;
  return outcome === "closed" || ports.length > 0 ? GRACE_MS.wrong : GRACE_MS.starting;
}
