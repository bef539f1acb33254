import type { ServiceSpec } from "../../state/spec.ts";
import type { Reading } from "../document/problem.ts";
import { below } from "./demand.ts";
import { parseComposeDurationMs } from "./quantities.ts";
import { type Field, readBoolean, readChoice, readParsed } from "./reading.ts";

export type MoveRules = Pick<ServiceSpec, "rebalance" | "replaceAfterMs" | "workers" | "isUntied">;

/**
 * Reads `x-orch.rebalance`, `.replace_after`, `.workers` and `.tied` of a file or a service. A
 * service takes what it does not set from `ofJob`.
 */
export function readMoveRules(reading: Reading, field: Field, ofJob: MoveRules = {}): MoveRules {
  const mode = below(field, "x-orch", "rebalance");
  const after = below(field, "x-orch", "replace_after");
  const rebalance =
    (mode && readChoice(reading, mode, ["off", "planned", "auto"])) ?? ofJob.rebalance ?? "planned";
  const replaceAfterMs =
    (after && readParsed(reading, after, parseComposeDurationMs)) ?? ofJob.replaceAfterMs ?? 0;
  const workers = below(field, "x-orch", "workers");
  const allows = (workers && readBoolean(reading, workers)) ?? null;
  const rule = allows === null ? ofJob.workers : allows ? "allowed" : "denied";
  const tied = below(field, "x-orch", "tied");
  const isTied = (tied && readBoolean(reading, tied)) ?? ofJob.isUntied !== true;
  return {
    ...(!isTied && { isUntied: true }),
    ...(rule && { workers: rule }),
    ...(rebalance === "planned" ? {} : { rebalance }),
    ...(replaceAfterMs === 0 ? {} : { replaceAfterMs }),
  };
}
