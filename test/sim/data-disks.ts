import { present } from "../../lib/assert.ts";
import type { Prng } from "../../lib/prng.ts";
import type { ContainerSpec } from "../../runtime/engine.ts";
import type { ClusterState } from "../../state/cluster.ts";
import {
  type DataOrder,
  type DataResult,
  IN_PLACE,
  type OrderOf,
} from "../../state/data/records.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import type { Content, Contents, Place } from "./data-content.ts";
import { DataDisk } from "./data-disk.ts";
import type { SimHost } from "./host.ts";
import type { SimWorld } from "./world.ts";

/** The disks of all machines, with the data of one job. A subclass judges what happens to them. */
export abstract class DataDisks {
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly disks: Map<NodeId, DataDisk> = new Map();
  failsPerMille = 0;
  readonly #job: string;
  #folders = 0;
  #state: ClusterState | null = null;

  constructor(world: SimWorld, prng: Prng, job: string) {
    [this.world, this.prng, this.#job] = [world, prng, job];
    for (const host of world.hosts.values()) {
      const disk = new DataDisk(host, this);
      this.disks.set(host.id, disk);
      host.takeOrders = (orders) => disk.take(orders);
      host.checkData = (container) => disk.watcher.check(container);
    }
  }

  /** Lets all running tasks write. */
  abstract write(): void;
  abstract carriedOut(disk: DataDisk, order: DataOrder, contents: readonly Content[]): void;
  abstract upload(order: OrderOf<"upload">, contents: Contents): DataResult;
  abstract download(backup: string): Contents | undefined;

  /** The newest state that any node has had. */
  get state(): ClusterState {
    for (const { node } of this.world.hosts.values())
      if (node && node.replica.state.lastIndex >= (this.#state?.lastIndex ?? 0))
        this.#state = node.replica.state;
    return present(this.#state, "a node has run");
  }

  newPlace(content: Content = { before: null }, operation: string = ""): Place {
    return { content, operation, folder: `folder ${++this.#folders}` };
  }

  runningOn({ machine }: SimHost): readonly ContainerSpec[] {
    return [...machine.containers.values()].flatMap(({ spec, status }) =>
      spec.job === this.#job && status.state === "running" ? spec : [],
    );
  }

  /** Whether the manager has given the task up. */
  isStray(task: TaskId): boolean {
    return (this.state.tasks.get(task)?.state ?? "lost") === "lost";
  }

  /** A real node waits for the end of such a container. */
  hasStray(host: SimHost): boolean {
    return this.runningOn(host).some(({ task }) => this.isStray(task));
  }

  /**
   * Returns data on a disk that the cluster does not know, so that nobody could find or delete it.
   */
  unknownData(): string | null {
    const rows = [...this.state.keptData.values()];
    const known = new Set(
      rows.flatMap(({ node, generation, parts }) =>
        parts.map(({ id }) => `${node} ${generation} ${id}`),
      ),
    );
    for (const { node, name, slot } of this.state.volumes.values())
      known.add(`${node} ${IN_PLACE} ${name}.${slot}`);
    for (const [node, { generations, incoming, live }] of this.disks) {
      const places = [...live.keys()].flatMap((name) =>
        name.includes(" ") ? [] : `${IN_PLACE} ${name}.1`,
      );
      const unknown = [...generations.keys(), ...incoming.keys(), ...places].find(
        (key) => !known.has(`${node} ${key}`),
      );
      if (unknown !== undefined) return `${node} has ${unknown}, which the cluster does not know`;
    }
    return null;
  }
}
