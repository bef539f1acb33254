import { z } from "zod";
import { orNull } from "../../lib/errors.ts";
import type { Spec, Task } from "./shapes.ts";

/*
 * A parked service stays in Swarm without tasks. The update that parks it also notes in a label
 * how it ran. So an import that is killed can always go on, or go back.
 */

const LABEL = "orch.parked";
const NOWHERE = "node.labels.orch.parked==true";
/** All nodes meet this. It only shows that the service is on its way back. */
const ANYWHERE = "node.labels.orch.parked!=true";

const memoSchema = z.object({
  replicas: z.int(),
  constraints: z.array(z.string()),
  homes: z.array(z.object({ slot: z.int(), node: z.string() })),
  isComplete: z.boolean(),
  /** Its group has passed the trial in orch, so no import starts it in Swarm again. */
  isRetired: z.boolean(),
});
export type Memo = z.infer<typeof memoSchema>;

export function constraintsOf({ TaskTemplate }: Spec): readonly string[] {
  return TaskTemplate.Placement?.Constraints ?? [];
}

/** The number of replicas. It has no meaning for a global service. */
export function replicasOf({ Mode }: Spec): number {
  return Mode.Replicated?.Replicas ?? 1;
}

export function placed(spec: Spec, Replicas: number, Constraints: readonly string[]): Spec {
  const { Mode, TaskTemplate } = spec;
  return {
    ...spec,
    Mode: Mode.Replicated === undefined ? Mode : { Replicated: { Replicas } },
    TaskTemplate: { ...TaskTemplate, Placement: { ...TaskTemplate.Placement, Constraints } },
  };
}

export function withoutTasks(spec: Spec): Spec {
  return placed(spec, 0, [...constraintsOf(spec), ...(spec.Mode.Global ? [NOWHERE] : [])]);
}

/** Where the tasks run, sorted by their slots. */
export function homesOf(tasks: readonly Task[]): Memo["homes"] {
  return tasks
    .filter(({ DesiredState, Status }) => DesiredState === "running" && Status.State === "running")
    .map(({ Slot = 0, NodeID = "" }) => ({ slot: Slot, node: NodeID }))
    .toSorted((a, b) => a.slot - b.slot || (a.node < b.node ? -1 : 1));
}

/** Null if the service is not parked, or if a user has started it again. */
export function memoOf(spec: Spec): Memo | null {
  const isMarked = constraintsOf(spec).some((each) => each === NOWHERE || each === ANYWHERE);
  if (!isMarked) return null;
  return orNull(() => memoSchema.parse(JSON.parse(spec.Labels?.[LABEL] ?? "")));
}

/** The spec as it was before the import. */
export function unparked(spec: Spec): Spec {
  const { replicas = replicasOf(spec), constraints = constraintsOf(spec) } = memoOf(spec) ?? {};
  const { [LABEL]: _, ...Labels } = spec.Labels ?? {};
  return { ...placed(spec, replicas, constraints), Labels };
}

/** The constraint also holds against tools that scale services, such as swarm-cronjob. */
export function parked(spec: Spec, memo: Memo): Spec {
  return {
    ...placed(spec, 0, [...memo.constraints, NOWHERE]),
    Labels: { ...spec.Labels, [LABEL]: JSON.stringify(memo) },
  };
}

/**
 * The spec that brings the first `count` replicas of a parked service back to their data. Without
 * these constraints, Swarm would start them on any of its `nodes`, with empty volumes.
 */
export function returning(
  spec: Spec,
  { constraints, homes }: Memo,
  count: number,
  nodes: readonly string[],
): Spec {
  const others = nodes.filter((id) => !homes.slice(0, count).some(({ node }) => node === id));
  return placed(spec, count, [...constraints, ANYWHERE, ...others.map((id) => `node.id!=${id}`)]);
}
