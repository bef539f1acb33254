import { z } from "zod";

/** Whose output is meant. A part that is null selects everything. */
export const scopeSchema = z.object({
  job: z.string().nullable(),
  service: z.string().nullable(),
  slot: z.string().nullable(),
  task: z.string().nullable(),
  /** Tasks from before this log index belong to an earlier job with the same name. */
  fromIndex: z.number(),
});
export type Scope = z.infer<typeof scopeSchema>;

export function scopeOfTask(task: string): Scope {
  return { job: null, service: null, slot: null, task, fromIndex: 0 };
}

export function isInScope(scope: Scope, task: string, slot: string): boolean {
  if ((scope.task ?? task) !== task || (scope.slot ?? slot) !== slot) return false;
  const { job, service } = partsOfSlot(slot);
  const isMeant = (scope.job ?? job) === job && (scope.service ?? service) === service;
  return isMeant && indexOfTask(task) >= scope.fromIndex;
}

/** The name of a service may have dots, but that of a job has none. */
export function partsOfSlot(slot: string): { readonly job: string; readonly service: string } {
  const [job = "", ...rest] = slot.split(".");
  return { job, service: rest.slice(0, -1).join(".") };
}

/** The log index at which a task was created. Its id begins with that index in base 36. */
export function indexOfTask(task: string): number {
  return Number.parseInt(task, 36);
}
