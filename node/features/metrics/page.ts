import { text } from "node:stream/consumers";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { NodeId, TaskId } from "../../../state/ids.ts";
import { taskIdSchema } from "../../../state/schemas/ids.ts";
import { ownerOf } from "../../../state/services/owner.ts";
import { isCurrent } from "../../../state/supplies.ts";
import { askManager, noManager } from "../../ask-manager.ts";
import { type LocalNode, readJob } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { TaskPage } from "../overlay/task-server.ts";
import { type ClusterMetrics, METRICS_TYPE, SCRAPE_MS } from "./cluster-metrics.ts";

const LABEL = "orch.metrics";

/** A worker may not read the cluster, so the manager makes the page for its task. */
export const TASK_METRICS = {
  schema: z.object({ kind: z.literal("task-metrics"), task: taskIdSchema }),
} as const;

/** Serves the metrics of the cluster to the tasks of a service that has asked for them. */
export function metricsPage(
  peers: Pick<Peers, "bytes">,
  local: LocalNode,
  metrics: ClusterMetrics,
): TaskPage {
  const forService = async (jobName: string, key: string): Promise<string> => {
    const job = await readJob(local, jobName, SCRAPE_MS);
    if (job === undefined) {
      const message = `No manager says whether ${key} may read the metrics`;
      throw new OrchError(fault("no-manager", message, "Try again."));
    }
    const service = job.spec.services.find(({ name }) => `${jobName}.${name}` === key);
    if (service?.labels?.[LABEL] !== "read") {
      const message = `${key} may not read the metrics of the cluster`;
      const hint = `Add \`${LABEL}: read\` to its \`deploy.labels\`.`;
      throw new OrchError(fault("forbidden", message, hint));
    }
    return metrics(SCRAPE_MS);
  };
  const forTask = (id: TaskId, node: NodeId): Promise<string> => {
    if (!local.node.isManager) throw noManager();
    const task = local.node.replica.state.tasks.get(id);
    if (task?.node === node && isCurrent(task))
      return forService(ownerOf(task.job, task.spec), `${task.job}.${task.service}`);
    throw new OrchError(fault("forbidden", `Node ${node} does not run the task ${id}`, ""));
  };
  const read = peers.bytes(TASK_METRICS, async function* ({ task }, { from }) {
    yield Buffer.from(await forTask(task, from));
  });
  const fromManager = (task: TaskId): Promise<string> => {
    const [asked, signal] = [
      { kind: "task-metrics", task } as const,
      AbortSignal.timeout(SCRAPE_MS),
    ];
    return askManager(local, ({ id }) => text(read(id, asked, signal)), { signal });
  };
  return {
    url: /^\/metrics\/cluster$/,
    answer: async ({ row }) => ({
      contentType: METRICS_TYPE,
      text: await (local.node.isWorker ? fromManager(row.task) : forService(row.job, row.service)),
    }),
  };
}
