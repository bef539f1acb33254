import type { ServiceSpec } from "../../state/spec.ts";
import { durationText, type Section } from "./values.ts";

/** Writes the keys under `x-orch` that only batch services have. */
export function batchEntries({ schedule, deadlineMs }: ServiceSpec): Section {
  const deadline = durationText(deadlineMs ?? null);
  if (schedule === undefined) return { deadline };
  const { timeZone, ...others } = schedule;
  return { deadline, schedule: { ...others, time_zone: timeZone } };
}
