import type { Millis } from "../../lib/millis.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { CommandOf } from "../../state/command.ts";
import type { Dataset } from "../../state/data/dataset.ts";
import { emptyStartOf } from "../../state/data/empty-start.ts";
import { mayBegin, replicaOn } from "../../state/data/verdict.ts";
import type { Job } from "../../state/jobs/job.ts";
import { mayFindDataOf } from "../../state/data/heir.ts";
import { NodePool } from "../placement/node-pool.ts";
import { misfitOn } from "./targets.ts";
import { otherReplicas } from "../../state/data/disruption.ts";
import type { Task } from "../../state/tasks/task.ts";
import { byService } from "../../state/jobs/service-index.ts";

/** What the manager has seen itself. After an outage, the state's times and tasks are stale. */
export interface Witness {
  readonly managedMs: number;
  readonly isSeen: (task: Task) => boolean;
}

/** Yields a command for each replica with `recover: empty` that should give up its data now. */
export function* dueEmptyStarts(
  state: ClusterState,
  now: Millis,
  {
    witness,
    jobs = state.jobs.where(startsEmpty, "yes"),
  }: { readonly witness?: Witness | undefined; readonly jobs?: readonly Job[] },
): Iterable<CommandOf<"start-empty">> {
  for (const job of jobs)
    for (const service of job.spec.services)
      for (const slot of state.slotsOfJob(job.name).get(service.name)?.keys() ?? []) {
        const start = emptyStartOf(state, { job, service, slot });
        if (start === null || "refusal" in start || now < start.atMs) continue;
        // A removed node has no delay.
        const waitMs = start.atMs === 0 ? 0 : (service.startsEmptyAfterMs ?? 0);
        const isSure =
          witness === undefined ||
          (witness.managedMs >= waitMs &&
            otherReplicas(state, job, service, slot).every(
              ({ current }) => current && witness.isSeen(current),
            ));
        if (isSure && hasFreeNode(state, start.dataset))
          yield { kind: "start-empty", job: job.name, service: service.name, slot };
      }
}

const startsEmpty = byService(({ startsEmptyAfterMs }) =>
  startsEmptyAfterMs === undefined ? [] : ["yes"],
);

/**
 * Whether a node without a replica or old data could run the services. Until one can, giving up
 * the data gains nothing, and would keep the replica from returning with its machine.
 */
export function hasFreeNode(state: ClusterState, dataset: Dataset): boolean {
  const { records } = dataset;
  return new NodePool(state, new Map()).drafts.some((draft) => {
    const { record: node } = draft;
    const isClean = records.every(
      (each) => mayBegin(state, each, node.id) && !mayFindDataOf(state, node, each),
    );
    return isClean && !replicaOn(state, records, node.id) && misfitOn(draft, dataset) === null;
  });
}
