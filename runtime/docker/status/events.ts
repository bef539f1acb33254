import { z } from "zod";
import { type TaskId, taskId } from "../../../state/ids.ts";
import { exitCodeOf, TASK_LABEL } from "../spec.ts";

const eventSchema = z.object({
  Action: z.string(),
  time: z.unknown().optional(),
  timeNano: z.unknown().optional(),
  Actor: z.object({ ID: z.string(), Attributes: z.record(z.string(), z.unknown()) }),
});

/** An event of the engine that is about the container of a task. */
export interface ContainerEvent {
  readonly action: string;
  readonly containerId: string;
  readonly task: TaskId;
  /** Null if the event has no valid exit code. Most events have none. */
  readonly exitCode: number | null;
  /** The number of the signal that the engine has sent. Only `kill` has one. */
  readonly signal?: number;
  /** The id of the command that has ended. Only `exec_die` has one. */
  readonly execId?: string;
  /** Null if the event has no valid time. */
  readonly timeMs: number | null;
}

/** Parses an event of the engine. Returns null if it is not about the container of a task. */
export function parseEvent(line: string): ContainerEvent | null {
  const parsed = eventSchema.safeParse(JSON.parse(line));
  if (!parsed.success) return null;
  const { Action: action, Actor: actor, time, timeNano } = parsed.data;
  const task = actor.Attributes[TASK_LABEL];
  if (typeof task !== "string" || task === "") return null;
  const roughMs = typeof time === "number" ? time * 1000 : NaN;
  const timeMs = Math.round(typeof timeNano === "number" ? timeNano / 1e6 : roughMs);
  return {
    action,
    containerId: actor.ID,
    task: taskId(task),
    exitCode: exitCodeOf(actor.Attributes["exitCode"]),
    ...(action === "kill" && { signal: Number(actor.Attributes["signal"]) }),
    ...(action === "exec_die" && { execId: String(actor.Attributes["execID"]) }),
    timeMs: Number.isSafeInteger(timeMs) ? timeMs : null,
  };
}

/** Whether the event reports the end of a run. Docker and Podman use different words. */
export function isExit({ action }: ContainerEvent): boolean {
  return action === "die" || action === "died";
}
