import type { Prng } from "../../lib/prng.ts";
import type { JobSpec, RolloutConfig } from "../../state/spec.ts";
import type { SimOptions } from "./options.ts";

export type RolloutOptions = Pick<SimOptions, "hasProxy" | "progressDeadlineMs">;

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

/** The job whose services share an image, and await a migration that may fail. */
export const RELEASES = "releases";

/** Makes a release of that job from a job with the service `web`. Some change only the step. */
export function release(prng: Prng, { services }: JobSpec): JobSpec {
  const environment = { STAMP: String(prng.chance(300) ? 0 : prng.uint32()) };
  const step = ["exit", prng.chance(300) ? "1" : "0", "after", "200"];
  const command = prng.chance(300) ? ["exit", "1", "after", "200"] : ["run"];
  const dependsOn = [
    { service: "migrate", condition: "completed", isRequired: true, restarts: false },
  ] as const;
  return {
    name: RELEASES,
    services: services.flatMap((web): JobSpec["services"] => {
      const base = { ...web, image: "sim", ports: [], replicas: 1, environment };
      return [
        { ...base, name: "migrate", command: step, restart: { ...web.restart, condition: "none" } },
        { ...base, command, dependsOn, replicas: 2 },
        { ...base, name: "worker", command: ["run"], dependsOn },
      ];
    }),
  };
}

/** Gives the services of a job the rules that `turn` chooses, and labels for a proxy. */
export function withRolloutRules(
  spec: JobSpec,
  turn: number,
  { hasProxy, progressDeadlineMs }: RolloutOptions,
): JobSpec {
  const update = RULES[turn % RULES.length] ?? {};
  const labels = hasProxy && { labels: { "traefik.enable": "true" } };
  const rules = { update, rollback: { monitorMs: 300 }, ...labels };
  const deadline = progressDeadlineMs !== null && { progressDeadlineMs };
  const services = spec.services.map((service) => ({ ...deadline, ...service, ...rules }));
  return { ...spec, services };
}
