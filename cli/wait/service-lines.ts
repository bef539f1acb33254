import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { isBatch } from "../../state/services/slots.ts";
import { isOver, stateWord } from "../boundary.ts";
import { withoutSchedules } from "../output/batch.ts";
import type { ProgressLine } from "../output/progress-lines.ts";

/** How a node reports a pull, or a fetch from other nodes. */
const LAYERS = /: (\d+) of (\d+) layers, ([\d.]+) MiB$/;
const MIB = 1024 * 1024;

/** Returns one line for each service: how many of its tasks run, and what the others wait for. */
export function serviceLines(whole: JobView, allTasks: readonly TaskView[]): ProgressLine[] {
  const [job, tasks] = withoutSchedules(whole, allTasks);
  const live = Map.groupBy(
    tasks.filter((task) => !isOver(task)),
    ({ service }) => service,
  );
  return job.services.map((service) => ({
    key: service.name,
    ...lineOf(service, live.get(service.name) ?? []),
  }));
}

function lineOf(
  service: JobView["services"][number],
  live: readonly TaskView[],
): Omit<ProgressLine, "key"> {
  const { rollout, desired, healthy, complete } = service;
  const isDone = isBatch(service) || (complete > 0 && live.length === 0);
  const count = isDone ? `${complete}/${desired} complete` : `${healthy}/${desired} running`;
  const pulls = live.filter((task) => task.code === "pulling").map(pullOf);
  // The service has to wait for its slowest node.
  const [slowest] = pulls.toSorted((a, b) => (a.fraction ?? 0) - (b.fraction ?? 0));
  if (slowest !== undefined) return slowest;
  if (rollout?.state === "running") return { text: rollout.message };
  const late = live.find(
    ({ state, healthy: isHealthy }) => state !== "running" || isHealthy === false,
  );
  const why = late ? late.message || `${late.slot} ${stateWord(late)}` : service.message;
  return { text: why ? `${count}: ${why}` : count };
}

function pullOf({ nodeName, message }: TaskView): Omit<ProgressLine, "key"> {
  const text = `${nodeName ?? "a node"} ${message}`;
  const [, done, all, sizeMib] = LAYERS.exec(text) ?? [];
  if (sizeMib === undefined) return { text };
  return {
    text: text.replace(/, [^,]+$/, ""),
    doneBytes: Math.round(Number(sizeMib) * MIB),
    fraction: Number(done) / Math.max(1, Number(all)),
  };
}
