import type { JobView } from "../../contract/jobs/jobs.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { listInWords, sentences } from "../../lib/words.ts";
import { isOver, stateWord } from "../boundary.ts";
import { note } from "../output/output.ts";
import { Progress } from "../output/progress.ts";
import type { Seen } from "./job-errors.ts";
import { serviceLines } from "./service-lines.ts";

/**
 * Shows how far a job has come. On a terminal each service has a line that changes; otherwise there
 * is a new line for each change of a task.
 */
export class JobProgress extends Progress {
  readonly #seen: Map<string, string> = new Map();
  /** The services whose canaries were seen waiting. */
  readonly #canaries: Set<string> = new Set();
  #told: readonly string[] | null = null;
  #hasToldSnapshot = false;

  /** Says at Ctrl-C that only the wait ends. Returns a function that undoes this. */
  explainInterrupt(job: string): () => void {
    return this.noteAtInterrupt(
      `The deployment goes on. \`orch job status ${job}\` shows its outcome.`,
    );
  }

  /** Says once whether the update can be undone with its data. A script gets only a warning. */
  showSnapshot({ snapshot, deployment }: JobView, isVerbose: boolean): void {
    if (snapshot === undefined || this.#hasToldSnapshot) return;
    this.#hasToldSnapshot = true;
    const { id, failure, omitted } = snapshot;
    const except = omitted.length > 0 ? `, except ${listInWords(omitted)}` : "";
    if (failure === null)
      return this.note(`Snapshot ${id} has the data from before this update${except}.`);
    // The failure of a release that was called off has the same reason.
    if (deployment?.failure?.code === "update-rolled-back") return;
    const why = sentences(failure.message, failure.hint);
    const line = `Warning: this update has no snapshot, so no rollback can return its data. ${why}`;
    return isVerbose ? this.note(line) : note(line);
  }

  show({ job, tasks, conditions }: Seen): void {
    const rollouts = job.services.flatMap(({ name, rollout }) =>
      rollout?.state === "running" ? `${name}: ${rollout.message}` : [],
    );
    for (const { name, rollout } of job.services) {
      const { state, message } = rollout?.canary ?? {};
      const hasEnded = state === "passed" || state === "promoted";
      if (hasEnded && this.#canaries.delete(name)) this.note(`${name}: ${message}`);
      else if (state !== undefined && !hasEnded) this.#canaries.add(name);
    }
    // While tasks start, their own lines say enough.
    const isUp =
      rollouts.length === 0 &&
      job.services.every((each) => each.healthy + each.complete >= each.desired);
    const doubts = conditions.flatMap(({ severity, code, summary, cause }) =>
      isUp && severity !== "info" && !code.startsWith("update-") ? `${summary}: ${cause}` : [],
    );
    if (this.isLive) {
      const last = { key: `job ${job.name}`, text: doubts[0] ?? "checking that it stays up" };
      return this.setAll([...serviceLines(job, tasks), ...(isUp ? [last] : [])]);
    }
    // Tasks that ended before this command began are not part of its progress.
    if (this.#told === null) changeLines(tasks.filter(isOver), this.#seen);
    for (const line of changeLines(tasks, this.#seen)) this.note(line);
    for (const line of [...rollouts, ...doubts]) if (!this.#told?.includes(line)) this.note(line);
    this.#told = [...rollouts, ...doubts];
  }
}

/**
 * Returns a line for each task whose state or message has changed since the last call with the same
 * `seen`. `seen` stores what was returned for each task.
 */
export function changeLines(tasks: readonly TaskView[], seen: Map<string, string>): string[] {
  // In an update, "web.1 stopped" alone would not say whether the old or the new task is meant.
  const versions = new Map(tasks.map(({ slot, version }) => [slot, version]));
  const mixed = new Set(
    tasks.flatMap(({ slot, version }) => (versions.get(slot) === version ? [] : slot)),
  );
  const lines = [];
  for (const task of tasks) {
    const now = `${task.state} ${task.message}`;
    if (seen.get(task.id) === now) continue;
    seen.set(task.id, now);
    const where = task.nodeName === null ? "" : ` on ${task.nodeName}`;
    const why = task.message === "" ? "" : `: ${task.message}`;
    const which = mixed.has(task.slot) ? ` (version ${task.version}, task ${task.id})` : "";
    lines.push(`${task.slot} ${stateWord(task)}${where}${which}${why}`);
  }
  return lines;
}
