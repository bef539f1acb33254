import { CANARY_MS, MAX_CANARY_PERCENT } from "../../state/schemas/services/canary.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { quote, valueAt } from "../document/tree.ts";
import { mustBeSingle, usualOrder } from "../../state/jobs/update-order.ts";
import { readDurationMs } from "./data/data-keys.ts";
import { below } from "./demand.ts";
import {
  asksForNothing,
  bad,
  type Field,
  ok,
  type Parsed,
  readerOf,
  readParsed,
  readSection,
  refuse,
  warn,
} from "./reading.ts";
import { CANARY } from "./sections.ts";

const USUAL = { percent: 10, forMs: 300_000 } as const;

/** Gives the services their `x-orch.canary`. `fields` are the services in the file. */
export function withCanaries(
  reading: Reading,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
): readonly ServiceSpec[] {
  return services.map((service, i) => {
    const extension = fields[i] && below(fields[i], "x-orch");
    const tree = extension && valueAt(extension.tree, "canary");
    if (!extension || !tree) return service;
    const field: Field = { path: `${extension.path}.canary`, at: tree.at, tree };
    // Releases have accepted an empty value, and ignored it.
    if (asksForNothing(tree)) {
      warn(
        reading,
        field,
        "is empty, so the service has no canary",
        "Write {share: 10%, for: 5m}.",
      );
      return service;
    }
    // A route that was refused would look like a missing one.
    const obstacle = reading.problems.size > 0 ? null : obstacleOf(service, services);
    if (obstacle !== null) refuse(reading, field, ...obstacle);
    const read = readerOf(reading, readSection(reading, field, CANARY));
    const percent = read("share", (_, value) => readParsed(reading, value, parseShare));
    const forMs = read("for", (_, value) =>
      readDurationMs(reading, value, CANARY_MS.least, CANARY_MS.most),
    );
    const canary = { percent: percent ?? USUAL.percent, forMs: forMs ?? USUAL.forMs };
    return Object.assign({}, service, { canary });
  });
}

function obstacleOf(
  service: ServiceSpec,
  siblings: readonly ServiceSpec[],
): readonly [message: string, hint: string] | null {
  if (!service.routes?.some(({ redirect }) => redirect === undefined))
    return [
      "a canary is judged by the requests of a route, and the service has none",
      "Add x-orch.domain, or remove the key.",
    ];
  const beside = "a canary runs beside the old tasks";
  if (mustBeSingle(siblings, service) || service.active !== undefined)
    return [
      `${beside}, which at-most-one, a fixed address, a sidecar or x-orch.active forbids`,
      "Remove the key.",
    ];
  if ((service.update?.order ?? usualOrder(service)) === "start-first") return null;
  return [
    `${beside}, but the service's updates stop first`,
    "If two tasks can share its volumes and ports, set deploy.update_config.order to start-first.",
  ];
}

function parseShare(text: string): Parsed<number> {
  const percent = Number(/^(\d{1,3}) ?%$/.exec(text)?.[1]);
  if (percent >= 1 && percent <= MAX_CANARY_PERCENT) return ok(percent);
  const hint = `Write a whole percentage from 1% to ${MAX_CANARY_PERCENT}%, such as 10%.`;
  return bad(`${quote(text)} is not a share for a canary`, hint);
}
