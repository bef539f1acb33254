import { z } from "zod";
import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import type { TaskUsage } from "../../../runtime/engine.ts";
import type { Engines } from "../../../runtime/engines.ts";
import { nodeId, taskId } from "../../../state/ids.ts";
import type { TaskStatsView, TaskView } from "../../../contract/tasks.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Read } from "../../network/peers/request.ts";

/** The timeout for a node to measure its tasks, and the extra time per task. */
const MEASURE_MS = 5_000;
const TASK_MS = 20;

const figure = z.number().nullable();
const usageSchema = z.object({
  task: z.string().transform(taskId),
  atMs: z.number(),
  cpuMs: z.number(),
  memoryBytes: z.number(),
  memoryLimitBytes: z.number(),
  networkRxBytes: figure,
  networkTxBytes: figure,
  blockReadBytes: figure,
  blockWriteBytes: figure,
  processes: figure,
}) satisfies z.ZodType<TaskUsage>;

const MEASURE = {
  schema: z.object({ kind: z.literal("measure"), tasks: z.array(z.string()) }),
  answer: usageSchema,
  relayed: () => "The task",
} as const;

/** Measures tasks on any nodes. Each node is asked once, however many tasks it has. */
export class TaskMeter {
  readonly #self: string;
  readonly #engines: Pick<Engines, "measure">;
  readonly #read: Read<z.infer<typeof MEASURE.schema>, TaskUsage>;

  constructor(peers: Peers, engines: Pick<Engines, "measure">) {
    this.#self = peers.self;
    this.#engines = engines;
    this.#read = peers.stream(MEASURE, ({ tasks }) => this.#own(tasks));
  }

  /** Returns a row for each task. A row without figures says why. Never rejects. */
  async measure(tasks: readonly TaskView[]): Promise<readonly TaskStatsView[]> {
    const nodes = new Set(tasks.map(({ node }) => node));
    const answers = [...nodes].map((node) =>
      this.#measureOn(
        node,
        tasks.filter((task) => task.node === node),
      ),
    );
    const byTask = new Map((await Promise.all(answers)).flat().map((one) => [one.task, one]));
    return tasks.flatMap(({ id }) => byTask.get(id) ?? []);
  }

  async #measureOn(
    node: string | null,
    tasks: readonly TaskView[],
  ): Promise<readonly TaskStatsView[]> {
    const ids = tasks.map(({ id }) => id);
    if (node === null) return tasks.map((task) => row(task, undefined, "has no node yet"));
    try {
      const usages = node === this.#self ? await this.#own(ids) : await this.#remote(node, ids);
      const byTask = new Map<string, TaskUsage>(usages.map((usage) => [usage.task, usage]));
      return tasks.map((task) => row(task, byTask.get(task.id), "is not running now"));
    } catch (error) {
      return tasks.map((task) => row(task, undefined, faultOf(error).message));
    }
  }

  /** Measures tasks of this node. */
  #own(tasks: readonly string[]): Promise<readonly TaskUsage[]> {
    return this.#engines.measure(tasks.map(taskId));
  }

  async #remote(node: string, tasks: string[]): Promise<readonly TaskUsage[]> {
    const limitMs = MEASURE_MS + tasks.length * TASK_MS;
    const signal = AbortSignal.timeout(limitMs);
    const usages: TaskUsage[] = [];
    try {
      for await (const usage of this.#read(nodeId(node), { kind: "measure", tasks }, signal))
        usages.push(usage);
      return usages;
    } catch (error) {
      if (!signal.aborted) throw error;
      const message = `The node did not answer within ${Math.floor(limitMs / 1_000)} s`;
      throw new OrchError(fault("unreachable", message, ""), error);
    }
  }
}

/** `why` is the reason if there are no figures. */
function row(task: TaskView, usage: TaskUsage | undefined, why: string): TaskStatsView {
  const whose = { task: task.id, slot: task.slot, node: task.node, nodeName: task.nodeName };
  if (usage === undefined) return { ...whose, usage: null, message: why };
  const { task: _, ...figures } = usage;
  return { ...whose, usage: figures, message: "" };
}
