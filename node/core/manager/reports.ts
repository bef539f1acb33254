import type { Task, TaskReport } from "../../../state/tasks/task.ts";

/**
 * Whether a report differs from the task's record. Times don't count, because they change only with
 * other fields, and each message converts them to the cluster clock anew.
 */
export function isChange(report: TaskReport, task: Task): boolean {
  return (
    report.state !== task.state ||
    report.healthy !== task.healthy ||
    report.pause !== task.pause ||
    report.attempts !== task.attempts ||
    report.isFailing !== task.isFailing ||
    report.exitCode !== task.exitCode ||
    (report.containerId ?? task.containerId) !== task.containerId ||
    (report.listens !== undefined && String(report.listens) !== String(task.listens)) ||
    report.message !== task.message
  );
}
