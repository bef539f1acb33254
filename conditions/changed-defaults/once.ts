import { usualOrder } from "../../state/jobs/update-order.ts";
import { mayBeSilent } from "../../state/jobs/overlap.ts";
import type { Job } from "../../state/jobs/job.ts";
import { isOnceStep } from "../../state/jobs/second-starts.ts";
import { isLive } from "../../state/tasks/task.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { Notice } from "./notice.ts";

/** Names the services whose work is not repeated or doubled from feature level 5 on. */
export function onceNotices(job: Job, state: ClusterState): readonly Notice[] {
  return job.spec.services.flatMap((spec): Notice[] => {
    const { name: service, restart, limits, reservations, replicas, update } = spec;
    if (isOnceStep(job.spec, spec)) {
      const message = "it is not started again if its node is lost while it runs";
      return [{ service, message, hint: "If it may run twice, write `restart: on-failure`." }];
    }
    const task = state.tasksOfSlot(job.name, service, 1).findLast(isLive);
    const isSingle = replicas === 1 && update?.order === undefined && mayBeSilent(job, spec);
    const amounts = [limits, reservations].flatMap((each) => [each.cpuMilli, each.memoryMib]);
    const notices: Notice[] = [];
    if (isSingle && task?.listens?.length === 0 && usualOrder(spec) === "start-first")
      notices.push({
        service,
        message: "its updates and moves stop it first, because it listens on no port",
        hint: "To let two run at once, write `order: start-first` in `deploy.update_config`.",
      });
    // The state does not show whether the file has `restart`. A task that keeps ending shows more.
    if (restart.condition === "any" && amounts.some(Boolean) && task?.exitCode === 0)
      notices.push({
        service,
        message:
          "if its file has no `restart`, the next `orch run` ends its repeats after exit code 0",
        hint: "To keep them, write `restart: always`.",
      });
    return notices;
  });
}
