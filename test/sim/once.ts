import { Prng } from "../../lib/prng.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import { isBatch } from "../../state/services/slots.ts";
import { MANUAL } from "./commands.ts";
import type { SimHost } from "./host.ts";
import { BILLING, KINDS, withBilling } from "./kinds.ts";
import { StateChanges } from "./state-changes.ts";
import { Violation } from "./violation.ts";
import { ONCE } from "./workload.ts";
import type { SimWorld } from "./world.ts";

/**
 * Checks that no slot of an `at-most-one` service runs twice, on any machine, whether its node runs
 * or not.
 */
export function checkOnce(hosts: ReadonlyMap<NodeId, SimHost>): void {
  const running = new Map<string, string>();
  for (const { id, machine } of hosts.values()) {
    for (const { spec, status } of machine.containers.values()) {
      if (spec.job !== ONCE || status.state !== "running") continue;
      const here = `${spec.task} on ${id}`;
      const other = running.get(spec.slot);
      if (other !== undefined) {
        throw new Violation("at most once", `${spec.slot} runs as ${other} and as ${here}`);
      }
      running.set(spec.slot, here);
    }
  }
}

/** Submits the same work without retries several times, because a request may be lost. */
export function submitBilling(world: SimWorld): void {
  if (!world.options.hasKinds) return;
  const prng = new Prng(world.options.seed ^ 0xb111);
  const spec = withBilling(prng);
  const command = {
    kind: "job-put",
    spec,
    ifVersion: null,
    origin: null,
    isNameGuessed: false,
  } as const;
  for (let atMs = 3_000; atMs < world.options.safetyMs; atMs += 2_000) {
    world.queue.after(atMs, () => {
      const [host] = prng.shuffle(world.running());
      host?.request({ kind: "write", key: `billing-${atMs}`, command }, 2_000, () => {});
    });
  }
}

/** Counts on the machines how often batch work and steps without retries start. */
export class StartCount {
  /** The work of each task: its slot, with its run or else with the version of its job. */
  readonly #works: Map<TaskId, string> = new Map();
  /** The first start of each work. */
  readonly #starts: Map<string, string> = new Map();
  readonly #changes: StateChanges = new StateChanges();
  #hasEarlierSteps = false;

  check(hosts: ReadonlyMap<NodeId, SimHost>): void {
    for (const host of hosts.values()) this.#learn(host);
    for (const { machineName, machine } of hosts.values()) {
      for (const { spec, status } of machine.containers.values()) {
        const work = this.#works.get(spec.task);
        if (work === undefined || status.startedAtMs === null) continue;
        const start = `${spec.task} on ${machineName} at ${status.startedAtMs}`;
        const first = this.#starts.get(work) ?? start;
        this.#starts.set(work, first);
        if (first !== start)
          throw new Violation("one start", `${work} has started as ${first}, and as ${start}`);
      }
    }
  }

  #learn({ node }: SimHost): void {
    if (node?.isManager !== true || !this.#changes.isNew(node.replica.state)) return;
    const { state } = node.replica;
    const manual = [...state.jobs.keys()].filter((job) => job.startsWith(MANUAL));
    const tasks = [KINDS, BILLING, ...manual].flatMap((job) => state.tasksOfJob(job));
    for (const { id, spec, job, service, slot, run, version } of tasks) {
      if (this.#works.has(id) || spec.restart.condition !== "none") continue;
      // A step starts once from feature level 5 on, and that level may come while it runs.
      const isStep = !isBatch(spec);
      if (isStep && state.featureLevel < 5) this.#hasEarlierSteps = true;
      if (isStep && this.#hasEarlierSteps) continue;
      // Runs count from 1 again in a job that was removed.
      const since = state.jobs.get(job)?.createdAtMs;
      const batch = spec.oneOff === undefined ? `version ${version}` : "any version";
      const which = run === undefined ? batch : `run ${run} since ${since}`;
      this.#works.set(id, `${job}.${service}.${slot} of ${which}`);
    }
  }
}
