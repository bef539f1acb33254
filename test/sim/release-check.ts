import type { ClusterState } from "../../state/cluster.ts";
import type { Command } from "../../state/command.ts";
import type { Job } from "../../state/jobs/job.ts";
import { RELEASES } from "./rollout-rules.ts";
import { Violation } from "./violation.ts";

/** Checks, while the log is replayed, what follows a failed release of the job `RELEASES`. */
export class ReleaseCheck {
  #job: Job | undefined;
  /** The task of `migrate` whose failure is recorded, until a user asks for another try. */
  #failed: string | null = null;

  /** Call this after each entry. */
  applied(state: ClusterState, command: Command, index: number): void {
    const old = this.#job;
    const job = (this.#job = state.jobs.get(RELEASES));
    if (old === undefined || job === undefined) return;
    const task = state.tasksOfSlot(RELEASES, "migrate", 1).at(-1);
    const isAside =
      command.kind === "plan" ||
      command.kind === "job-scale" ||
      (command.kind === "job-restart" && command.service === "web");
    if ((job !== old && !isAside) || task?.mustRestart === true) this.#failed = null;
    if (this.#failed !== null && task !== undefined && task.id !== this.#failed)
      throw new Violation("failed step", `${task.id} repeats ${this.#failed} unasked, at ${index}`);
    if (command.kind !== "plan") return;
    if (job.failedSteps !== old.failedSteps && task?.state === "failed") this.#failed = task.id;
    const problem = job.version > old.version ? problemOfRollback(old, job) : null;
    if (problem !== null) throw new Violation("joint rollback", `${problem}, at ${index}`);
  }
}

function problemOfRollback(old: Job, job: Job): string | null {
  const wentBack = (name: string): boolean => job.serviceVersions[name] === job.version;
  if (wentBack("migrate")) return "migrate runs again";
  if (old.spec.services.some(({ update }) => update?.failureAction !== undefined)) return null;
  const worker = old.rollouts?.find(({ service }) => service === "worker");
  const hasWorked = worker?.kind === "update" && (worker.state === "done" || worker.from !== null);
  const cameTogether =
    old.serviceVersions["web"] === old.serviceVersions["worker"] &&
    stampOf(old, "web") === stampOf(old, "worker");
  const isLeft = stampOf(job, "web") !== stampOf(old, "web") && !wentBack("worker");
  return hasWorked && cameTogether && isLeft ? "web goes back without worker" : null;
}

function stampOf({ spec }: Job, service: string): string | undefined {
  return spec.services.find(({ name }) => name === service)?.environment["STAMP"];
}

/** Names a rollout of a healed cluster that still waits for a failed step. */
export function needlessWait(state: ClusterState, job: Job): string | null {
  for (const { name, dependsOn } of job.spec.services) {
    if (job.stopped.includes(name)) continue;
    const rollout = job.rollouts?.find(({ service }) => service === name);
    const step = dependsOn.find(
      ({ service, condition }) =>
        condition === "completed" &&
        state.tasksOfSlot(job.name, service, 1).at(-1)?.state === "failed",
    );
    if (rollout?.state === "running" && step !== undefined)
      return `the rollout of ${job.name}.${name} still runs, although ${step.service} has failed`;
  }
  return null;
}
