import { MAX_DURATION_MS, MIN_ACTIVE_MS } from "../../state/schemas/services/service.ts";
import { isBatch } from "../../state/services/slots.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { DEFAULTS } from "../document/limits.ts";
import type { Reading } from "../document/problem.ts";
import { readDurationMs } from "./data/data-keys.ts";
import { below } from "./demand.ts";
import { readTest } from "./health.ts";
import { type Field, isNothing, readSection, refuse, warn } from "./reading.ts";
import { ACTIVE } from "./sections.ts";

const HINT =
  "Write a command that succeeds only in the active replica, such as `active: curl -fs -m 3 localhost:8008/primary`.";

/** Adds `x-orch.active`: a command, or a map with `test`. `entry` is the service in the file. */
export function withActive(reading: Reading, entry: Field, service: ServiceSpec): ServiceSpec {
  const field = below(entry, "x-orch", "active");
  if (field === null) return service;
  const fields =
    field.tree.kind === "map" ? readSection(reading, field, ACTIVE) : new Map([["test", field]]);
  const durationMs = (key: string): number | null => {
    const value = fields.get(key);
    return value ? readDurationMs(reading, value, MIN_ACTIVE_MS, MAX_DURATION_MS) : null;
  };
  const intervalMs = durationMs("interval") ?? DEFAULTS.activeIntervalMs;
  const timeoutMs = durationMs("timeout") ?? DEFAULTS.activeTimeoutMs;
  const test = readCommand(reading, fields.get("test"), field, ["the active check", HINT]);
  if (isBatch(service))
    refuse(reading, field, "a batch service has no active task", "Remove active.");
  if (service.ports.some(({ mode, address }) => (mode ?? address) !== undefined)) {
    const message =
      "a port with mode: host or with an address leads to its node's task, even if that is not active";
    warn(reading, field, message, "Publish the port on all nodes.");
  }
  return test === null ? service : { ...service, active: { test, intervalMs, timeoutMs } };
}

/** Adds `x-orch.verify`, the command that judges a restored backup. */
export function withVerify(reading: Reading, entry: Field, service: ServiceSpec): ServiceSpec {
  const field = below(entry, "x-orch", "verify");
  if (field === null) return service;
  const hint = "Write a command that fails if the data is wrong, such as `verify: test -s app.db`.";
  const verify = readCommand(reading, field, field, ["the check of a backup", hint]);
  if (isBatch(service))
    refuse(reading, field, "the check needs a task that keeps running", "Give it to a service.");
  return verify === null ? service : { ...service, verify };
}

function readCommand(
  reading: Reading,
  field: Field | undefined,
  owner: Field,
  [what, hint]: readonly [string, string],
): readonly string[] | null {
  const problems = reading.problems.size;
  // As a line for the shell, `true` would make all replicas active.
  const isSwitch = field?.tree.kind === "scalar" && typeof field.tree.value === "boolean";
  const test =
    field === undefined || isNothing(field) || isSwitch ? null : readTest(reading, field);
  if (test !== null && test[0] !== "NONE") return test;
  if (reading.problems.size > problems) return null;
  return refuse(reading, field ?? owner, `${what} needs a command`, hint);
}
