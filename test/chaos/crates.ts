import type { TaskView } from "../../contract/tasks.ts";
import { connect } from "../../runtime/docker/client.ts";
import { type PrivateEngine, startPrivateEngine } from "../fixtures/docker-engine.ts";
import type { ProcessCluster } from "../fixtures/process-cluster.ts";
import { submit, type WantedJob } from "./jobs.ts";

/** Nothing listens at this registry, so an engine without the image refuses to start the task. */
export const IMAGE = "localhost/orch-chaos:1";
const JOB = "crate";
const REPLICAS = 3;

/** The tasks of this job that must run at the end. */
export const CRATE_JOB: WantedJob = {
  name: JOB,
  version: 1,
  replicas: REPLICAS,
  change: null,
  word: null,
};

/** The containers of a cluster in which each node has a Docker engine of its own. */
export class Crates {
  readonly engines: readonly PrivateEngine[];

  private constructor(engines: readonly PrivateEngine[]) {
    this.engines = engines;
  }

  /** Starts engines that have the image. They end when this program exits. Needs root. */
  static async open(count: number): Promise<Crates> {
    const engines: PrivateEngine[] = [];
    process.on("exit", () => {
      for (const engine of engines) engine.destroy();
    });
    for (let at = 0; at < count; at += 1) {
      const engine = await startPrivateEngine();
      engines.push(engine);
      await engine.importBusybox(IMAGE);
    }
    return new Crates(engines);
  }

  /** Submits the job. No task runs longer than `lifeSeconds`. */
  async start(cluster: ProcessCluster, lifeSeconds: number): Promise<void> {
    const compose = [
      "services:",
      "  web:",
      `    image: ${IMAGE}`,
      `    command: [sleep, "${lifeSeconds}"]`,
      "    stop_grace_period: 1s",
      "    deploy:",
      `      replicas: ${REPLICAS}`,
      "      restart_policy: {delay: 1s}",
      '      resources: {reservations: {cpus: "0.01", memory: 8m}}',
      "",
    ].join("\n");
    await submit(cluster, JOB, compose);
  }

  /**
   * Finds containers that belong to no task in the replicated state, including those of nodes that
   * have left.
   */
  async orphans(cluster: ProcessCluster): Promise<string[]> {
    const [node] = cluster.nodes;
    const tasks = (await node?.get<readonly TaskView[]>("/v1/tasks?all=true")) ?? [];
    const named = new Map<string, string | null>(tasks.map(({ id, node: on }) => [id, on]));
    const lists = await Promise.all(this.engines.map((engine) => containersOf(engine)));
    return lists
      .flat()
      .filter(({ task, node: on }) => named.get(task) !== on)
      .map(
        ({ id, status, task, slot, node: on }) =>
          `container ${id.slice(0, 12)} (${status}) of ${slot} (${task}) on ${on}`,
      );
  }

  /** Removes all containers of a node. Throws if its engine does not answer. */
  async clear(nodeId: string, docker: string | null): Promise<void> {
    const engine = this.engines.find(({ host }) => host === docker);
    if (engine === undefined) return;
    for (const { id, node } of await containersOf(engine)) {
      if (node !== nodeId) continue;
      await connect(engine.address).getContainer(id).remove({ force: true, v: true });
    }
  }
}

export interface Crate {
  readonly id: string;
  readonly status: string;
  readonly isRunning: boolean;
  readonly task: string;
  readonly slot: string;
  readonly node: string;
}

/** All containers of tasks in an engine. Throws if the engine does not answer. */
export async function containersOf({ address }: PrivateEngine): Promise<Crate[]> {
  const filters = { label: ["orch.task"] };
  const listed = await connect(address).listContainers({ all: true, filters });
  return listed.map(({ Id, Status, State, Labels }) => ({
    id: Id,
    status: Status,
    isRunning: State === "running",
    task: Labels["orch.task"] ?? "",
    slot: Labels["orch.slot"] ?? "",
    node: Labels["orch.node"] ?? "",
  }));
}
