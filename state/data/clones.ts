import type { Rows } from "../collections/indexed-map.ts";
import { plainRows, type TableDescriptor } from "../collections/table.ts";
import { type clonePlanSchema, cloneSchema, permissionSchema } from "../schemas/data/clone.ts";
import type { DataOf } from "../schemas/data-of.ts";
import type { Job } from "../jobs/job.ts";

export interface Clone extends DataOf<typeof cloneSchema> {}
export interface ClonePlan extends DataOf<typeof clonePlanSchema> {}
export type Permission = DataOf<typeof permissionSchema>;

interface WithClones {
  readonly clones: Rows<string, Clone>;
}

export const CLONES: TableDescriptor<string, Clone> = {
  name: "clones",
  keyOf: ({ name }) => name,
  format: plainRows<Clone>(cloneSchema),
  hashedText: ({ name, index, phase, allowed }) => `${name} ${index} ${phase} ${allowed.join()}`,
};

/** A plan without data and without permissions. */
export function barePlan(plan: Pick<ClonePlan, "name" | "of" | "purpose">): ClonePlan {
  const none = { data: [], empty: [], without: [], stopped: [], allowed: [] };
  const source = { kind: "now" } as const;
  return { ...none, key: "", source, version: 0, dataAtMs: null, domain: null, ...plan };
}

/** Returns the record that isolates the job, or the data that it has left. */
export function isolationOf({ clones }: WithClones, job: string): Clone | undefined {
  const clone = clones.get(job);
  return clone?.phase === "gone" || clone?.purpose === "rename" ? undefined : clone;
}

/** Whether this rename has left the old job stopped, with data that the new one has outdated. */
export function supersedes(
  { jobs }: { readonly jobs: Pick<Rows<string, Job>, "get"> },
  { name, of, purpose, phase, index, isPast }: Clone,
): boolean {
  if (isPast) return false;
  if (purpose !== "rename" || phase !== "done" || jobs.get(name) === undefined) return false;
  const old = jobs.get(of);
  if (old === undefined || (old.createdIndex ?? 0) > index) return false;
  return old.stopped.length === old.spec.services.length;
}

/** Returns the job's name, and all that renames connect with it. Their jobs may be gone. */
export function namesOfJob({ clones }: WithClones, job: string): ReadonlySet<string> {
  const names = new Set([job]);
  // A set also visits the names that are added during the loop.
  for (const each of clones.size === 0 ? [] : names)
    for (const { name, of } of clones.where(namesOfRename, each)) names.add(name).add(of);
  return names;
}

function namesOfRename({ name, of, purpose, phase }: Clone): readonly string[] {
  return purpose === "rename" && phase !== "gone" ? [name, of] : [];
}

export function isDenied(state: WithClones, job: string, permission: Permission): boolean {
  return isolationOf(state, job)?.allowed.includes(permission) === false;
}

export function deniedTo({ allowed }: Pick<Clone, "allowed">): readonly Permission[] {
  return permissionSchema.options.filter((each) => !allowed.includes(each));
}

/** Whether the job exists only to prove a backup. Its troubles are those of that backup. */
export function isVerification(state: WithClones, job: string): boolean {
  return isolationOf(state, job)?.purpose === "verify";
}

export function isAtWork({ phase }: Clone): boolean {
  return phase !== "done" && phase !== "gone";
}

export function clonesAtWork({ clones }: WithClones): readonly Clone[] {
  return clones.size === 0 ? [] : clones.where(atWork, "yes");
}

function atWork(clone: Clone): readonly string[] {
  return isAtWork(clone) ? ["yes"] : [];
}

/** A restore leaves out a job whose data no backup has, because it would wait for that data. */
export function isRestorable(state: WithClones, { name, removing, spec }: Job): boolean {
  return !removing && spec.services[0]?.oneOff === undefined && !isDenied(state, name, "backups");
}
