import { fault, OrchError } from "../../../lib/errors.ts";
import { type LocalNode, readJob } from "../../local-node.ts";
import type { TaskPage } from "../overlay/task-server.ts";
import { type ClusterMetrics, METRICS_TYPE, SCRAPE_MS } from "./cluster-metrics.ts";

const LABEL = "orch.metrics";

/** Serves the metrics of the cluster to the tasks of a service that has asked for them. */
export function metricsPage(
  local: Pick<LocalNode, "node" | "request">,
  metrics: ClusterMetrics,
): TaskPage {
  return {
    url: /^\/metrics\/cluster$/,
    answer: async ({ row }) => {
      const job = await readJob(local, row.job, SCRAPE_MS);
      if (job === undefined) {
        const message = `No manager says whether ${row.service} may read the metrics`;
        throw new OrchError(fault("no-manager", message, "Try again."));
      }
      const service = job.spec.services.find(({ name }) => `${row.job}.${name}` === row.service);
      if (service?.labels?.[LABEL] !== "read") {
        const message = `${row.service} may not read the metrics of the cluster`;
        const hint = `Add \`${LABEL}: read\` to its \`deploy.labels\`.`;
        throw new OrchError(fault("forbidden", message, hint));
      }
      return { contentType: METRICS_TYPE, text: await metrics(SCRAPE_MS) };
    },
  };
}
