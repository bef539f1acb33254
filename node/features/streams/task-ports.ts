import { z } from "zod";
import type { Engines } from "../../../runtime/engines.ts";
import { taskId } from "../../../state/ids.ts";
import type { ListenerView } from "../../../contract/overlay.ts";
import type { TaskView } from "../../../contract/tasks.ts";
import type { Peers } from "../../network/peers/peers.ts";

export const MAX_PROBED = 100;
/** How long a command that waits for a job waits for the ports of its tasks. */
const PROBE_MS = 2_000;

/** The answer has the ports of each task, or null for a task of another node. */
export const PROBE = {
  schema: z.object({ kind: z.literal("probe"), tasks: z.array(z.string()).max(MAX_PROBED) }),
  answer: z.array(z.array(z.int()).nullable()),
} as const;

/** Asks the nodes of at most `MAX_PROBED` tasks on which ports these listen. Never throws. */
export type TaskPorts = (
  tasks: readonly Pick<TaskView, "id" | "service" | "node" | "nodeName" | "image" | "ports">[],
  leftMs: number,
) => Promise<readonly ListenerView[]>;

export function taskPorts(peers: Peers, engines: Partial<Pick<Engines, "perform">>): TaskPorts {
  const probe = (task: string): Promise<readonly number[] | null> =>
    new Promise((resolve) => {
      if (engines.perform === undefined) resolve(null);
      else
        engines.perform({ kind: "probe", task: taskId(task) }, (outcome) =>
          resolve(outcome.kind === "done" ? (outcome.ports ?? null) : null),
        );
    });
  const ask = peers.question(PROBE, ({ tasks }) => Promise.all(tasks.map(probe)));
  return async (tasks, leftMs) => {
    const names = new Map(tasks.map(({ node, nodeName }) => [node, nodeName]));
    const nodes = [...names].flatMap(([id, name]) => (id === null ? [] : { id, name: name ?? id }));
    const limitMs = Math.min(PROBE_MS, Math.ceil(leftMs / 2));
    const answers = await ask.all(
      nodes,
      { kind: "probe", tasks: tasks.map(({ id }) => id) },
      limitMs,
    );
    return tasks.map(({ id, service, node, image, ports }, i) => {
      // A process listens on a port of the machine, which is another one for each task.
      const inSpec = (port: number): number =>
        (image === null ? ports.find(({ host }) => host === port)?.container : port) ?? port;
      return { task: id, service, ports: answers.get(node ?? "")?.[i]?.map(inSpec) ?? null };
    });
  };
}
