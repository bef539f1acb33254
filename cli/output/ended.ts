import type { JobView } from "../../contract/jobs/jobs.ts";
import { note } from "./output.ts";

interface Counts {
  readonly healthy: number;
  readonly desired: number;
  readonly complete?: number;
  readonly ended?: number;
}

/** Counts the tasks that run. Finished work is left out, but a service that has ended is not. */
export function taskCounts(services: readonly Counts[]): { running: number; wanted: number } {
  const sum = (key: keyof Counts): number => services.reduce((n, each) => n + (each[key] ?? 0), 0);
  return { running: sum("healthy"), wanted: sum("desired") - sum("complete") + sum("ended") };
}

export function runningText(services: readonly Counts[]): string {
  const { running, wanted } = taskCounts(services);
  const ended = services.reduce((sum, each) => sum + (each.ended ?? 0), 0);
  return `${running}/${wanted}${ended === 0 ? "" : ` (${ended} ended)`}`;
}

/** Names the services of a job that have ended, with the command that runs each of them again. */
export function noteEnded({ name, services }: JobView): void {
  for (const { name: service, ended = 0, desired } of services) {
    if (ended === 0) continue;
    const what = ended === desired ? "does not run" : `runs without ${ended} of its tasks`;
    note(
      `Service ${name}.${service} ${what}: it ended with exit code 0, so it is not restarted. \`orch restart ${name}.${service}\` runs it again.`,
    );
  }
}
