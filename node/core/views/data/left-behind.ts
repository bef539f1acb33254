import type { Obstacles } from "../../../../scheduler/maintenance/obstacles.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { constraintsOf, holds } from "../../../../state/services/constraint.ts";
import { foundPathsOf } from "../../../../state/jobs/host-paths.ts";
import { slotName } from "../../../../state/ids.ts";
import type { NodeRecord } from "../../../../state/nodes/node-record.ts";
import { isBatch, isGlobal } from "../../../../state/services/slots.ts";
import { isLive, isTerminal, type Task } from "../../../../state/tasks/task.ts";
import { isTied } from "../../../../state/data/ties.ts";
import { anonymousData, anonymousName, volumeKey } from "../../../../state/tasks/volume.ts";
import type { LeftBehindView } from "../../../../contract/maintenance.ts";

/** Lists what the node's tasks cannot take along, and what those that have moved did not. */
export function leftBehind(
  state: ClusterState,
  node: NodeRecord,
  obstacles: Obstacles,
): readonly LeftBehindView[] {
  return state
    .tasksOfNode(node.id)
    .filter(mayMove)
    .flatMap((task) => {
      const job = state.jobs.get(task.job);
      if (job === undefined) return [];
      const record = state.volumes.get(volumeKey(anonymousName(task.job, task.service), task.slot));
      const anonymous = record && isTied(state, record) ? null : anonymousData(task);
      const paths = foundPathsOf(job, [task.spec]).filter(
        ({ kind, nodes }) => kind === "content" && nodes.every((id) => id === node.id),
      );
      // Only force stops a task that stays with its files, and the command then names them.
      const stays = paths.length > 0 && isLive(task) && obstacles.of(job, task)?.code === "files";
      const data = [
        ...(anonymous === null ? [] : [anonymous]),
        ...(stays ? [] : paths).map(({ path }) => `the files in ${path}`),
      ];
      if (data.length === 0) return [];
      // A task with recorded data or a tie waits for its node.
      const bond = obstacles.bondOf(job, task)?.code;
      if (bond === "data" || bond === "tie") return [];
      const slot = slotName(task.job, task.service, task.slot);
      const isMisplaced = !constraintsOf(task.spec).every((each) => holds(each, node));
      return { task: task.id, slot, data, isMisplaced };
    });
}

function mayMove({ spec, state, moving, isCheck }: Task): boolean {
  if (isBatch(spec) || isGlobal(spec) || isCheck === true) return false;
  return !isTerminal(state) || moving !== undefined;
}
