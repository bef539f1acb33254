import { someInWords } from "../../lib/words.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { valueAt } from "../document/tree.ts";
import { type Field, warn } from "./reading.ts";

/** A way in which orch restarts a service of a stack file unlike Docker Swarm. */
interface Difference {
  readonly concerns: (has: (key: string) => boolean, service: ServiceSpec) => boolean;
  readonly message: (names: string) => string;
  readonly hint: string;
}

const DIFFERENCES: readonly Difference[] = [
  {
    // A file with x-orch was not written for Swarm.
    concerns: (has, { restart }) =>
      restart.condition === "on-failure" && !["restart_policy", "restart", "x-orch"].some(has),
    message: (names) =>
      `without a restart policy, ${names} will stay down after exit code 0, unlike under Docker Swarm`,
    hint: "Write `restart: always`, or `restart: on-failure` to keep it so.",
  },
  {
    concerns: (has, { restart }) =>
      has("deploy") && !has("restart_policy") && restart.condition === "none",
    message: (names) =>
      `with restart: no, ${names} will stay down after any exit, unlike under Docker Swarm`,
    hint: "Remove it, or write `restart_policy: {condition: none}` under deploy instead to keep it so.",
  },
];

/** Warns about each of the `DIFFERENCES` once. `fields` are the services in the file, in order. */
export function noteStackRestarts(
  reading: Reading,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
): void {
  if (!fields.some(isForSwarm)) return;
  const awaited = new Set(
    services.flatMap(({ dependsOn }) =>
      dependsOn.flatMap(({ service, condition }) => (condition === "completed" ? service : [])),
    ),
  );
  for (const { concerns, message, hint } of DIFFERENCES) {
    const concerned = services.flatMap((service, index) => {
      const { name, type, image } = service;
      const field = fields[index];
      if (field === undefined || type !== "service" || image === null || awaited.has(name))
        return [];
      const sections = [field.tree, valueAt(field.tree, "deploy") ?? field.tree];
      const has = (key: string): boolean => sections.some((each) => valueAt(each, key) !== null);
      return concerns(has, service) ? { name, field } : [];
    });
    const names = someInWords(concerned.map(({ name }) => name));
    if (concerned[0] !== undefined) warn(reading, concerned[0].field, message(names), hint);
  }
}

/** Files for Docker Compose often have `deploy.resources`, but rarely anything else there. */
export function isForSwarm({ tree }: Field): boolean {
  const deploy = valueAt(tree, "deploy");
  return deploy?.kind === "map" && [...deploy.entries.keys()].some((key) => key !== "resources");
}
