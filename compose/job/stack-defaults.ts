import { someInWords } from "../../lib/words.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { valueAt } from "../document/tree.ts";
import { type Field, warn } from "./reading.ts";

/**
 * Warns about the services of a stack that Swarm would start again after exit code 0, and orch does
 * not. `fields` are the services in the file, in the same order.
 */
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
  const concerned = services.flatMap(({ name, type, image }, index) => {
    const field = fields[index];
    if (field === undefined || type !== "service" || image === null || awaited.has(name)) return [];
    // A file with x-orch was not written for Swarm.
    const decides = ["deploy", "restart", "x-orch"].some(
      (key) => valueAt(field.tree, key) !== null,
    );
    return decides ? [] : { name, field };
  });
  const [first] = concerned;
  if (first === undefined) return;
  const names = someInWords(concerned.map(({ name }) => name));
  const message = `without deploy or restart, ${names} will stay down after exit code 0, unlike under Docker Swarm`;
  warn(
    reading,
    first.field,
    message,
    "Write `restart: always`, or `restart: on-failure` to keep it so.",
  );
}

/** Files for Docker Compose often have `deploy.resources`, but rarely anything else there. */
function isForSwarm({ tree }: Field): boolean {
  const deploy = valueAt(tree, "deploy");
  return deploy?.kind === "map" && [...deploy.entries.keys()].some((key) => key !== "resources");
}
