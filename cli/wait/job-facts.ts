import type { JobFacts } from "../../conditions/jobs.ts";
import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isOver, newestOfSlots } from "../boundary.ts";
import { isBatchTask } from "../output/batch.ts";

/**
 * Collects the facts for the core's rules from a job's lists, for what the cluster does not judge:
 * the restart of one slot, or a job without a recorded deployment. `all` includes ended tasks.
 */
export function factsOf(job: JobView, all: readonly TaskView[]): JobFacts {
  const newest = new Set(newestOfSlots(all));
  const rejected = Map.groupBy(
    all.filter(({ state, version }) => state === "rejected" && version === job.version),
    ({ slot }) => slot,
  );
  const explains = (task: TaskView): boolean => {
    const service = job.services.find(({ name }) => name === task.service);
    if (service === undefined || service.healthy + service.complete >= service.desired)
      return false;
    const isFinal = task.state === "rejected" || task.state === "failed";
    return (
      newest.has(task) && ((isFinal && task.version === job.version) || Boolean(service.failed))
    );
  };
  const tasks = all.flatMap((task) => {
    if (isOver(task) && !explains(task)) return [];
    const rejections = rejected.get(task.slot)?.filter((each) => each !== task).length ?? 0;
    return { ...task, mustComplete: isBatchTask(job, task), isReplaced: false, rejections };
  });
  return { job, tasks, routes: [] };
}
