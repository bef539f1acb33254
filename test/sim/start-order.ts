import type { ClusterState } from "../../state/cluster.ts";
import type { TaskId } from "../../state/ids.ts";
import { Violation } from "./violation.ts";
import { ORDER } from "./workload.ts";

/**
 * Checks, while the log is replayed, that a task is released only after its dependencies were ready
 * in the replicated state. In the job `ORDER`, `db` must be healthy before `web` first starts, and
 * `setup` must have completed before any task of `web` starts.
 */
export class StartOrder {
  /** The last entries after which `db` was healthy, and after which `setup` had completed. */
  readonly #readyIndex = { db: 0, setup: 0 };
  readonly #released: Set<TaskId> = new Set();

  /** Call this after each entry. */
  applied(state: ClusterState, index: number): void {
    const job = state.jobs.get(ORDER);
    if (job === undefined) return;
    const { db = 0, setup = 0 } = job.serviceVersions;
    const tasks = state.tasksOfJob(ORDER);
    for (const task of tasks) {
      if (task.service === "db" && task.version >= db && task.healthy === true)
        this.#readyIndex.db = index;
      if (task.service === "setup" && task.version >= setup && task.state === "complete")
        this.#readyIndex.setup = index;
    }
    const hasRun = tasks.some(({ service, startedAtMs }) => service === "web" && startedAtMs);
    for (const { id, service, released, version, isCheck } of tasks) {
      if (service !== "web" || released === null || this.#released.has(id)) continue;
      this.#released.add(id);
      // A check only gets the image, and starts no container.
      if (isCheck === true) continue;
      // A slot that waits for its turn in a rollout gets its old version back at once.
      if (version < (job.serviceVersions[service] ?? 0)) continue;
      // Nor does a service that was rolled back need the `setup` of the failed version.
      const rollout = job.rollouts?.find((each) => each.service === service);
      if (
        rollout?.kind === "rollback" &&
        (rollout.failure?.version ?? 0) >= setup &&
        setup < version
      )
        continue;
      // The id begins with the index of the entry that created the task.
      const createdIndex = Number.parseInt(id.split("-")[0] ?? "", 36);
      const isReady = this.#readyIndex.db >= createdIndex || hasRun;
      if (isReady && this.#readyIndex.setup >= createdIndex) continue;
      const text = `${id} may start at ${index}, but db and setup were never ready`;
      throw new Violation("start order", text);
    }
  }
}
