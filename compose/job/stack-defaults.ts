import { someInWords } from "../../lib/words.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { valueAt } from "../document/tree.ts";
import { type Field, warn } from "./reading.ts";

/** A way in which orch restarts a service unlike the program that its file was written for. */
interface Difference {
  /** Whether it concerns files for Docker Swarm, or else those for Docker Compose. */
  readonly isOfStacks: boolean;
  readonly concerns: (has: (key: string) => boolean, service: ServiceSpec) => boolean;
  readonly message: (names: string) => string;
  readonly hint: string;
}

const DIFFERENCES: readonly Difference[] = [
  {
    isOfStacks: true,
    // A file with x-orch was not written for Swarm.
    concerns: (has) => !["deploy", "restart", "x-orch"].some(has),
    message: (names) =>
      `without deploy or restart, ${names} will stay down after exit code 0, unlike under Docker Swarm`,
    hint: "Write `restart: always`, or `restart: on-failure` to keep it so.",
  },
  {
    isOfStacks: true,
    concerns: (has, { restart }) =>
      has("deploy") && !has("restart_policy") && restart.condition === "none",
    message: (names) =>
      `with restart: no, ${names} will stay down after any exit, unlike under Docker Swarm`,
    hint: "Remove it, or write `restart_policy: {condition: none}` under deploy instead to keep it so.",
  },
  {
    isOfStacks: false,
    concerns: (has) => has("deploy") && !has("restart") && !has("restart_policy"),
    message: (names) =>
      `with deploy and without restart, ${names} will start again even after exit code 0, unlike under Docker Compose`,
    hint: 'Write `restart: "no"` to run it once, or `restart: always` to keep it so.',
  },
];

/** Warns about each of the `DIFFERENCES` once. `fields` are the services in the file, in order. */
export function noteStackRestarts(
  reading: Reading,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
): void {
  const isStack = fields.some(isForSwarm);
  const awaited = new Set(
    services.flatMap(({ dependsOn }) =>
      dependsOn.flatMap(({ service, condition }) => (condition === "completed" ? service : [])),
    ),
  );
  for (const { isOfStacks, concerns, message, hint } of DIFFERENCES) {
    const concerned = services.flatMap((service, index) => {
      const { name, type, image } = service;
      const field = fields[index];
      if (field === undefined || type !== "service" || image === null || awaited.has(name))
        return [];
      const sections = [field.tree, valueAt(field.tree, "deploy") ?? field.tree];
      const has = (key: string): boolean => sections.some((each) => valueAt(each, key) !== null);
      return isOfStacks === isStack && concerns(has, service) ? { name, field } : [];
    });
    const names = someInWords(concerned.map(({ name }) => name));
    if (concerned[0] !== undefined) warn(reading, concerned[0].field, message(names), hint);
  }
}

/** Files for Docker Compose often have `deploy.resources`, but rarely anything else there. */
function isForSwarm({ tree }: Field): boolean {
  const deploy = valueAt(tree, "deploy");
  return deploy?.kind === "map" && [...deploy.entries.keys()].some((key) => key !== "resources");
}
