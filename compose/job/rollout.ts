import { whySingle } from "../../state/jobs/update-order.ts";
import type { RolloutConfig, ServiceSpec } from "../../state/spec.ts";
import { MAX_REPLICAS } from "../../state/schemas/services/service.ts";
import type { Reading } from "../document/problem.ts";
import { quote } from "../document/tree.ts";
import { below } from "./demand.ts";
import { parseComposeDurationMs } from "./quantities.ts";
import {
  bad,
  type Field,
  ok,
  readChoice,
  readInteger,
  readParsed,
  readSection,
  warn,
} from "./reading.ts";
import { ROLLOUT } from "./sections.ts";

/** Reads `update_config` or `rollback_config`. Returns null if it sets nothing. */
export function readRollout(reading: Reading, field: Field): RolloutConfig | null {
  const fields = readSection(reading, field, ROLLOUT);
  const at = <T>(key: string, read: (value: Field) => T | null): T | null => {
    const value = fields.get(key);
    return value === undefined ? null : read(value);
  };
  const duration = (value: Field): number | null =>
    readParsed(reading, value, parseComposeDurationMs);
  const parallelism = at("parallelism", (value) =>
    readInteger(reading, value, { min: 0, max: MAX_REPLICAS }),
  );
  const delayMs = at("delay", duration);
  const monitorMs = at("monitor", duration);
  const failureAction = at("failure_action", (value) =>
    readChoice(reading, value, ["pause", "continue", "rollback"] as const),
  );
  const maxFailureRatio = at("max_failure_ratio", (value) =>
    readParsed(reading, value, (text) =>
      /^(?:0|0?\.\d+|1(?:\.0+)?|\d(?:\.\d+)?e-0*[1-9]\d*)$/.test(text)
        ? ok(Number(text))
        : bad(`${quote(text)} is not a ratio`, "Write a number from 0 to 1."),
    ),
  );
  const order = at("order", (value) =>
    readChoice(reading, value, ["stop-first", "start-first"] as const),
  );
  const config = {
    ...(parallelism !== null && { parallelism }),
    ...(delayMs !== null && { delayMs }),
    ...(monitorMs !== null && { monitorMs }),
    ...(failureAction !== null && { failureAction }),
    ...(maxFailureRatio !== null && { maxFailureRatio }),
    ...(order !== null && { order }),
  };
  return Object.keys(config).length === 0 ? null : config;
}

const SINGLE = {
  "at-most-one": "it has partition: at-most-one",
  address: "two tasks cannot have its fixed address",
  sidecar: "it uses the container of another service",
  primary: "another service uses its container",
} as const;

/** Warns of each `order: start-first` that has no effect. `fields` are the services in the file. */
export function noteIdleOrders(
  reading: Reading,
  services: readonly ServiceSpec[],
  fields: readonly Field[],
): void {
  for (const [i, service] of services.entries())
    for (const key of ["update", "rollback"] as const) {
      if (service[key]?.order !== "start-first") continue;
      const field = fields[i] && below(fields[i], "deploy", `${key}_config`, "order");
      const why = whySingle(services, service);
      if (!field || why === null) continue;
      const message = `start-first has no effect on ${service.name}, because ${SINGLE[why]}`;
      const hint = "Each old task stops before the new one starts. Remove the key to accept that.";
      warn(reading, field, message, hint);
    }
}

/** Reads `x-orch.progress_deadline`. */
export function readProgressDeadline(
  reading: Reading,
  field: Field | undefined,
): { readonly progressDeadlineMs?: number } {
  if (field === undefined) return {};
  const progressDeadlineMs = readParsed(reading, field, parseComposeDurationMs);
  // No task could meet a deadline of 0, so 0 means the default.
  return progressDeadlineMs === null || progressDeadlineMs === 0 ? {} : { progressDeadlineMs };
}
