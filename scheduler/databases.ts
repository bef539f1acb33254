import type { ClusterState } from "../state/cluster.ts";
import type { Job } from "../state/jobs/job.ts";
import { isStep } from "../state/jobs/steps.ts";
import { writesData } from "../state/jobs/update-order.ts";
import type { ServiceSpec } from "../state/spec.ts";
import { isUp, type Task } from "../state/tasks/task.ts";
import { wantedSlots } from "./slots.ts";

/* The services whose outage may explain the failures of another one. */

export type Databases = readonly (readonly Task[])[];

/** For each other service of the job that writes data, its current tasks. */
export function databasesOf(state: ClusterState, job: Job, own: ServiceSpec): Databases {
  return job.spec.services
    .filter((each) => each !== own && each.type === "service" && writesData(each))
    .filter(({ name }) => !job.stopped.includes(name) && !isStep(job.spec, name))
    .map((each) =>
      [...wantedSlots(state, job, each)]
        .flatMap((slot) => state.tasksOfSlot(job.name, each.name, slot).slice(-1))
        .filter((task) => task.state !== "complete"),
    );
}

export function lacksDatabase(databases: Databases): boolean {
  return databases.some((tasks) => tasks.length > 0 && !tasks.some(isUp));
}
