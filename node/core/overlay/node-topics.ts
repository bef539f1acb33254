import type { ClusterState } from "../../../state/cluster.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import { NodeTaskReader } from "../../../state/node-task-reader.ts";
import { topicsOfTask } from "../../../state/overlay/topics.ts";

/** The topics that a node follows because of its tasks. */
export class NodeTopics {
  readonly #reader = new NodeTaskReader();
  readonly #ofTasks = new Map<TaskId, readonly string[]>();
  /** How many tasks need each topic. */
  readonly #counts = new Map<string, number>();

  has(topic: string): boolean {
    return this.#counts.has(topic);
  }

  /** Follows the node's tasks. Returns the topics that the node has begun or ceased to follow. */
  refresh(state: ClusterState, node: NodeId): readonly string[] {
    const before = new Map<string, boolean>();
    const count = (topic: string, sign: 1 | -1): void => {
      if (!before.has(topic)) before.set(topic, this.has(topic));
      const tasks = (this.#counts.get(topic) ?? 0) + sign;
      if (tasks === 0) this.#counts.delete(topic);
      else this.#counts.set(topic, tasks);
    };
    const changed = this.#reader.take(state, node) ?? [
      ...this.#ofTasks.keys(),
      ...state.tasksOfNode(node).map(({ id }) => id),
    ];
    for (const id of changed) {
      const topics = topicsOfTask(state.tasks.get(id));
      for (const topic of this.#ofTasks.get(id) ?? []) count(topic, -1);
      for (const topic of topics) count(topic, 1);
      if (topics.length === 0) this.#ofTasks.delete(id);
      else this.#ofTasks.set(id, topics);
    }
    return [...before.keys()].filter((topic) => before.get(topic) !== this.has(topic));
  }
}
