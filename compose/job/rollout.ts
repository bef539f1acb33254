import { MAX_REPLICAS } from "../../state/schemas/service.ts";
import type { Reading } from "../document/problem.ts";
import { quote } from "../document/tree.ts";
import { parseComposeDurationMs } from "./quantities.ts";
import {
  bad,
  type Field,
  notSupported,
  ok,
  readChoice,
  readInteger,
  readParsed,
  readSection,
} from "./reading.ts";
import { ROLLOUT } from "./sections.ts";

/** How a service is updated or rolled back. The defaults are those of Docker Swarm. */
interface Rollout {
  /** How many tasks are replaced at the same time. 0 means all. */
  readonly parallelism: number;
  readonly delayMs: number;
  readonly failureAction: "pause" | "continue" | "rollback";
  readonly monitorMs: number;
  readonly maxFailureRatio: number;
  readonly order: "stop-first" | "start-first";
}

/**
 * Reads all keys of `update_config` or `rollback_config`. This version of orch always updates one
 * task at a time, without a pause, so settings that ask for anything else are refused.
 */
export function readRollout(reading: Reading, field: Field): Rollout {
  const fields = readSection(reading, field, ROLLOUT);
  const at = <T>(key: string, usual: T, read: (value: Field) => T | null): T => {
    const value = fields.get(key);
    return value === undefined ? usual : (read(value) ?? usual);
  };
  const duration = (value: Field): number | null =>
    readParsed(reading, value, parseComposeDurationMs);
  const rollout: Rollout = {
    parallelism: at("parallelism", 1, (value) =>
      readInteger(reading, value, { min: 0, max: MAX_REPLICAS }),
    ),
    delayMs: at("delay", 0, duration),
    failureAction: at("failure_action", "pause", (value) =>
      readChoice(reading, value, ["pause", "continue", "rollback"]),
    ),
    monitorMs: at("monitor", 5000, duration),
    maxFailureRatio: at("max_failure_ratio", 0, (value) =>
      readParsed(reading, value, (text) =>
        /^(?:0(?:\.\d+)?|1(?:\.0+)?)$/.test(text)
          ? ok(Number(text))
          : bad(`${quote(text)} is not a ratio`, "Write a number from 0 to 1."),
      ),
    ),
    order: at("order", "stop-first", (value) =>
      readChoice(reading, value, ["stop-first", "start-first"]),
    ),
  };
  const isUsual = rollout.parallelism === 1 && rollout.delayMs === 0;
  if (!isUsual || rollout.order !== "stop-first" || rollout.failureAction !== "pause") {
    const hint = "Remove it. One task is replaced after the other.";
    notSupported(reading, field, field.path.split(".").at(-1) ?? "", hint);
  }
  return rollout;
}
