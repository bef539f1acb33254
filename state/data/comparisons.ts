import type { NodeId } from "../ids.ts";
import type { Job } from "../jobs/job.ts";
import { isTerminal } from "../tasks/task.ts";
import { type DataOrder, type DataState, keptKey } from "./records.ts";

/* Before an automatic rollback, nodes compare data with its snapshot. See decision 0147. */

export type Comparison = NonNullable<Job["comparison"]>;

export function comparisonOf(job: Job | undefined): Comparison | undefined {
  return job?.comparison?.version === job?.version && !job?.removing ? job?.comparison : undefined;
}

function isComparing(job: Job): readonly string[] {
  return comparisonOf(job) ? ["yes"] : [];
}

export function openComparisons({
  jobs,
}: DataState): readonly (Comparison & { readonly job: Job })[] {
  return jobs.where(isComparing, "yes").flatMap((job) => {
    const comparison = comparisonOf(job);
    return comparison ? { ...comparison, job } : [];
  });
}

export function comparisonOrders(state: DataState, node: NodeId): readonly DataOrder[] {
  return openComparisons(state)
    .filter(({ stopping }) =>
      stopping.every((id) => isTerminal(state.tasks.get(id)?.state ?? "stopped")),
    )
    .flatMap(({ open }) => open.filter((each) => each.node === node))
    .flatMap((each): DataOrder | [] => {
      const { parts } = state.keptData.get(keptKey(each)) ?? {};
      return parts ? { kind: "compare", id: each.id, operation: each.generation, parts } : [];
    });
}
