import { z } from "zod";
import { CLUSTER_ROUTES, clusterSchema, type ClusterView } from "../../../contract/cluster.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { momentMs } from "../../../lib/moment.ts";
import { someInWords } from "../../../lib/words.ts";
import { SCRAPE_MS } from "../../features/metrics/cluster-metrics.ts";
import type { FedEvent } from "../../features/streams/events.ts";
import { seesJob } from "../own-jobs.ts";
import { handlersOf, json, metricsAnswer, reads, writes } from "../call.ts";
import { idOf } from "./nodes.ts";
import { backupStream, eventStream } from "./streams.ts";

const fromSchema = z.object({ from: z.string() });

/**
 * The API waits for the first line of a backup this much longer than the backend does. So the
 * backend times out first, and its error says more precisely why there is no backup.
 */
const BEGIN_GRACE_MS = 1_000;

export const CLUSTER_HANDLERS = handlersOf(CLUSTER_ROUTES, {
  listConditions: reads(() => ({ kind: "conditions" })),
  getCluster: reads(() => ({ kind: "cluster" })),
  getClusterMetrics: async ({ cluster }, { backend }) =>
    metricsAnswer(await backend.clusterMetrics(Math.min(cluster.left(), SCRAPE_MS))),
  watchEvents: ({ cluster: { token }, query, lastEventId }, { backend }) => {
    const events = async function* (since: number, signal: AbortSignal): AsyncGenerator<FedEvent> {
      for await (const event of backend.events(since, signal))
        if (event.type === "node" || seesJob(token, event.owner ?? event.job)) yield event;
    };
    const local = backend.local();
    const headers = { "orch-index": String(local.appliedIndex), "orch-date": local.date };
    if (lastEventId !== null) {
      // The client may not have received all events of this log entry, so the entry is read
      // again.
      const before = Math.max(0, lastEventId.index - 1);
      return eventStream((signal) => events(before, signal), lastEventId, null, headers);
    }
    const from = query.since ?? { kind: "after", index: 0 };
    const sinceMs = from.kind === "since" ? momentMs(from.moment, Date.parse(local.date)) : null;
    const after = from.kind === "after" ? from.index : 0;
    return eventStream((signal) => events(after, signal), null, sinceMs, headers);
  },
  transferManager: async ({ cluster, body }) => {
    const node = body?.node ?? null;
    const { from } = fromSchema.parse((await cluster.transfer(node)).body);
    // The cluster answers this read only when it has a manager, so an answer means that the
    // transfer is over.
    const done = await cluster.read({ kind: "cluster" });
    const manager = clusterSchema.parse(done.body).manager ?? from;
    const changed = manager !== from;
    if (!changed && (node === null || (await idOf(cluster, node)) !== from)) {
      const message = "No other voter took over: the same node is the manager again";
      const hint = "Check with `orch node ls` which voters are ready, and name one of them.";
      throw new OrchError(fault("conflict", message, hint, { manager }));
    }
    return json({ from, manager, changed }, done.headers);
  },
  finalizeUpgrade: async ({ cluster, body: given }) => {
    if (given?.closePorts !== true)
      requireNoPortCloses(clusterSchema.parse((await cluster.read({ kind: "cluster" })).body));
    const { body, headers } = await cluster.finalize();
    return json(body, headers);
  },
  releaseHold: writes(() => ({ kind: "hold-release" })),
  setDegradedPolicy: writes(({ body }) => ({ kind: "degraded-policy", policy: body.policy })),
  backupCluster: ({ cluster, body }, { backend }) => {
    const waitMs = cluster.left();
    const secrets = body?.secrets ?? null;
    const lines = (signal: AbortSignal): AsyncIterable<string> =>
      backend.backup(secrets, waitMs, signal);
    return backupStream(lines, waitMs + BEGIN_GRACE_MS);
  },
});

/**
 * Throws OrchError `conflict` if the cluster may be finalized, and that would close a port. An
 * unheard node is no exception, because a new manager waits for it and then finalizes.
 */
export function requireNoPortCloses(view: Pick<ClusterView, "upgrade" | "notices">): void {
  const { upgrade, notices = [] } = view;
  const closing = notices.filter(({ closesPort }) => closesPort);
  if (closing.length === 0 || upgrade?.outdated.length !== 0) return;
  const services = someInWords([...new Set(closing.map((it) => `${it.job}.${it.service}`))]);
  const message = `Nothing was changed, because finalizing closes ports of ${services}`;
  const hint = "`orch cluster finalize` of the new release lists them, and --yes closes them.";
  throw new OrchError(fault("conflict", message, hint, { notices: closing }));
}
