import { z } from "zod";
import type { ContainerStatus } from "../../engine.ts";

const USUAL_RETRIES = 3;

const inspectionSchema = z.object({
  Config: z.object({
    Healthcheck: z.object({ Retries: z.number().catch(0), StartPeriod: z.number().catch(0) }),
  }),
  State: z.object({
    Health: z.object({
      FailingStreak: z.number(),
      Log: z.array(z.object({ Start: z.string(), ExitCode: z.number() })).catch([]),
    }),
  }),
});

/**
 * Docker calls a container unhealthy from a pause until a check passes, and forgets its start
 * period. This returns the status that the checks alone justify. `last` was reported before.
 */
export function despitePause(
  status: ContainerStatus,
  inspection: unknown,
  last: ContainerStatus | undefined,
): ContainerStatus {
  if (status.health !== "unhealthy") return status;
  const { data } = inspectionSchema.safeParse(inspection);
  const before = last?.startedAtMs === status.startedAtMs ? last.health : null;
  if (data === undefined || before === "unhealthy") return status;
  const { Retries, StartPeriod } = data.Config.Healthcheck;
  const { FailingStreak, Log } = data.State.Health;
  const sinceStartMs = (time: string): number => Date.parse(time) - (status.startedAtMs ?? 0);
  // The log also has the checks of earlier runs.
  const hasPassed =
    before === "healthy" ||
    Log.some(({ ExitCode, Start }) => ExitCode === 0 && sinceStartMs(Start) >= 0);
  const isEarly =
    StartPeriod > 0 && Log.every(({ Start }) => sinceStartMs(Start) < StartPeriod / 1e6);
  if (FailingStreak >= (Retries || USUAL_RETRIES) && (hasPassed || !isEarly)) return status;
  const failed = hasPassed && FailingStreak > 0 && { failedCheck: status.message };
  return { ...status, health: hasPassed ? "healthy" : "starting", message: "", ...failed };
}
