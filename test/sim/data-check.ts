import { type NodeId, nodeId, type TaskId } from "../../state/ids.ts";
import { hasSwarmMeaning } from "../../state/jobs/job.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { isSharedByReplicas } from "../../state/tasks/volume.ts";
import { checkFiles } from "./files-check.ts";
import type { SimHost } from "./host.ts";
import { checkKinds } from "./kinds.ts";
import { checkDevices } from "./devices.ts";
import type { SimOptions } from "./options.ts";
import { StateChanges } from "./state-changes.ts";
import { Violation } from "./violation.ts";
import { DATA } from "./workload.ts";

/** Returns the volumes that machine `n` has before the cluster exists. */
export function oldData(n: number, { hasOldData }: SimOptions): Pick<NodeFacts, "volumes"> {
  return hasOldData && n === 1 ? { volumes: [`${DATA}_files`] } : {};
}

/**
 * Returns the machine with the old data, or null if there is none or its node was removed. The
 * cluster knows only the volumes of its members.
 */
function oldHome(hosts: ReadonlyMap<NodeId, SimHost>): string | null {
  const first = hosts.get(nodeId("node-1"));
  if (first?.facts.volumes === undefined) return null;
  const states = [...hosts.values()].flatMap(({ node }) => node?.replica.state ?? []);
  const isKnown = states.some(({ nodes }) => nodes.has(first.id));
  return isKnown && !states.some((state) => state.isRetired(1)) ? first.machineName : null;
}

function numberOf(slotName: string): string {
  return slotName.split(".").at(-1) ?? "";
}

/**
 * Checks that each slot with data always runs on the machine that has the data, and that two tasks
 * of a slot never write the data at the same time. Also checks configs and devices.
 */
export class DataCheck {
  /** For each slot number, the name of the machine that has the data. */
  readonly #homes: Map<string, string> = new Map();
  /** The tasks that have used the first slot's data, with the numbers of their slots. */
  readonly #sharing: Map<TaskId, string> = new Map();
  /** Those whose slots have got data of their own since. They may still run on a lost node. */
  readonly #formerlySharing: Set<TaskId> = new Set();
  /** The pairs of tasks that began to run together while the node could not know of one of them. */
  readonly #excused: Set<string> = new Set();
  /** The machines on which the job with data has had a container. */
  readonly #visited: Set<string> = new Set();
  readonly #changes: StateChanges = new StateChanges();

  check(hosts: ReadonlyMap<NodeId, SimHost>): void {
    this.#checkRequired(hosts);
    if (this.#sharing.size > 0) this.#forgetSharing(hosts);
    checkFiles(hosts);
    for (const host of hosts.values()) checkDevices(host, (a, b) => this.#isExcused(host, a, b));
    for (const { node } of hosts.values())
      if (node !== null && this.#changes.isNew(node.replica.state)) checkKinds(node.replica.state);
    const running = new Map<string, readonly TaskId[]>();
    for (const host of hosts.values()) {
      const { machineName, machine } = host;
      for (const { spec, status } of machine.containers.values()) {
        if (spec.job !== DATA || status.state !== "running") continue;
        const others = running.get(spec.slot) ?? [];
        // A service that only reads is updated start-first.
        for (const other of spec.service === "reader" ? [] : others) {
          if (this.#isExcused(host, spec.task, other)) continue;
          if (!machine.containers.has(other) && this.#areSplit(hosts, spec.task, other)) continue;
          const text = `${spec.task} and ${other} use the data of ${spec.slot} at the same time`;
          throw new Violation("data keeps its service", text);
        }
        running.set(spec.slot, [...others, spec.task]);
        if (spec.slot.endsWith(".1") && !this.#homes.has("1"))
          this.#homes.set("1", oldHome(hosts) ?? machineName);
        if (this.#formerlySharing.has(spec.task)) continue;
        if (spec.volumes.some(isSharedByReplicas))
          this.#sharing.set(spec.task, numberOf(spec.slot));
        this.#checkHome(spec.slot, spec.service === "reader", machineName);
      }
    }
  }

  /** If the Docker API creates the job anew, its services "keep Swarm's volume for each node". */
  #forgetSharing(hosts: ReadonlyMap<NodeId, SimHost>): void {
    const jobs = [...hosts.values()].flatMap(
      ({ node }) => node?.replica.state.jobs.get(DATA) ?? [],
    );
    if (!jobs.some(hasSwarmMeaning)) return;
    for (const [task, slot] of this.#sharing) {
      if (slot === "1") continue;
      this.#homes.delete(slot);
      this.#formerlySharing.add(task);
    }
    this.#sharing.clear();
  }

  /** Whether one task formerly shared the first slot's data, and the other has data of its own. */
  #areSplit(hosts: ReadonlyMap<NodeId, SimHost>, ...tasks: readonly TaskId[]): boolean {
    const hasOwnData = (task: TaskId): boolean =>
      hosts
        .values()
        .some(
          ({ machine }) =>
            machine.containers.get(task)?.spec.volumes.some(isSharedByReplicas) === false,
        );
    return tasks.some((task) => this.#formerlySharing.has(task)) && tasks.some(hasOwnData);
  }

  /** orch cannot end a container that the engine leaves out of its list (decision 0032). */
  #isExcused({ machine, link }: SimHost, ...tasks: readonly TaskId[]): boolean {
    const pair = tasks.toSorted().join();
    if (tasks.some((task) => machine.containers.has(task) && link.hasAlwaysHidden(task)))
      this.#excused.add(pair);
    return this.#excused.has(pair);
  }

  /** A real engine refuses a task that requires a volume which was never created. */
  #checkRequired(hosts: ReadonlyMap<NodeId, SimHost>): void {
    for (const { machineName, machine, facts } of hosts.values()) {
      if (this.#visited.has(machineName) || facts.volumes !== undefined) continue;
      const specs = [...machine.containers.values()].flatMap(({ spec }) =>
        spec.job === DATA ? spec : [],
      );
      if (specs.length === 0) continue;
      this.#visited.add(machineName);
      if (specs.some(({ usedVolumes }) => usedVolumes.length === 0)) continue;
      const text = `a task needs a volume on ${machineName}, which has never had one`;
      throw new Violation("data keeps its service", text);
    }
  }

  #checkHome(slotName: string, isReader: boolean, host: string): void {
    const slot = numberOf(slotName);
    // A reader without data of its own reads the first replica's data.
    // Until that slot has run, nothing shows which of the two it reads.
    if (isReader && (this.#homes.get("1") ?? host) === host) return;
    const home = this.#homes.get(slot) ?? host;
    this.#homes.set(slot, home);
    if (home !== host) {
      const text = `${slotName} runs on ${host}, but its data is on ${home}`;
      throw new Violation("data keeps its service", text);
    }
  }
}
