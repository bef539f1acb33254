import type { JobSpec, RolloutConfig } from "../../state/spec.ts";

/** Most monitor times are short, so that rollouts get far before the next update comes. */
const RULES: readonly RolloutConfig[] = [
  { parallelism: 0 },
  { monitorMs: 1_000 },
  { monitorMs: 300, order: "stop-first" },
  { monitorMs: 1_000, order: "stop-first", parallelism: 2 },
  { monitorMs: 0, delayMs: 500, maxFailureRatio: 0.4 },
  { monitorMs: 1_000, failureAction: "pause" },
  { monitorMs: 300, failureAction: "continue", parallelism: 2 },
];

/** Gives the services of a job the rules that `turn` chooses, and labels for a proxy. */
export function withRolloutRules(spec: JobSpec, turn: number, hasProxy: boolean): JobSpec {
  const update = RULES[turn % RULES.length] ?? {};
  const labels = hasProxy && { labels: { "traefik.enable": "true" } };
  const rules = { update, rollback: { monitorMs: 300 }, ...labels };
  return { ...spec, services: spec.services.map((service) => ({ ...service, ...rules })) };
}
