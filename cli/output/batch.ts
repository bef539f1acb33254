import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isBatch } from "../../state/services/slots.ts";
import { formatAge } from "../duration.ts";
import { note, print, printTable } from "./output.ts";

/** Leaves out the services with a schedule, because no command waits for their runs. */
export function withoutSchedules(
  job: JobView,
  tasks: readonly TaskView[],
): [JobView, readonly TaskView[]] {
  const scheduled = new Set(job.services.flatMap(({ name, schedule }) => (schedule ? name : [])));
  return [
    { ...job, services: job.services.filter(({ name }) => !scheduled.has(name)) },
    tasks.filter(({ service }) => !scheduled.has(service)),
  ];
}

export function isBatchTask({ services }: JobView, task: TaskView): boolean {
  return services.some((service) => service.name === task.service && isBatch(service));
}

/** Says why services of a job that runs have no tasks now. */
export function noteIdle({ services }: JobView): void {
  for (const { name, type, desired, schedule, message } of services) {
    if (schedule !== undefined) note(`The next run of ${name}: ${schedule.nextAt ?? "never"}.`);
    else if (type !== "service" && desired === 0 && message !== "") note(`${name}: ${message}.`);
  }
}

/** Prints the schedules of a job's services, and their runs. */
export function printSchedules({ services }: JobView, nowMs: number): void {
  for (const { name, schedule } of services) {
    if (schedule === undefined) continue;
    const { cron, timeZone, overlap, nextAt, skipped, runs } = schedule;
    const next = nextAt === null ? "" : `, next in ${formatAge(Date.parse(nextAt) - nowMs)}`;
    print("");
    print(
      `${name} runs at "${cron}" (${timeZone}, overlap: ${overlap})${next}, ${skipped} skipped`,
    );
    if (runs.length === 0) continue;
    printTable(
      ["RUN", "STATE", "DUE", "TOOK", "TASKS"],
      runs.map(({ number, state, isUnknown, dueAt, startedAt, finishedAt, tasks }) => [
        String(number),
        isUnknown === true ? "unknown" : state,
        dueAt,
        finishedAt === null || isUnknown === true
          ? "-"
          : formatAge(Date.parse(finishedAt) - Date.parse(startedAt)),
        tasks.join(" "),
      ]),
      (row) => (runs[row]?.state === "failed" ? "red" : null),
    );
  }
}

/**
 * Returns the tasks that have started for the present work of the job's batch services: for the
 * newest run of a schedule, and otherwise for the newest version of each slot.
 */
export function tasksOfBatchRuns(job: JobView, tasks: readonly TaskView[]): readonly TaskView[] {
  const started = tasks.filter((task) => task.startedAt !== null && isBatchTask(job, task));
  const slots = Map.groupBy(tasks, ({ slot }) => slot);
  return started.filter(({ service, slot, version, createdAt }) => {
    const schedule = job.services.find(({ name }) => name === service)?.schedule;
    if (schedule === undefined) return slots.get(slot)?.every((each) => each.version <= version);
    return createdAt >= (schedule.runs.find((run) => run.tasks.length > 0)?.startedAt ?? "");
  });
}
