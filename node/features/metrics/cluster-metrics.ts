import { z } from "zod";
import { conditionSchema } from "../../../contract/conditions.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import type { VolumeDataView } from "../../../contract/data/volume-data.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Ingress } from "../ingress/ingress.ts";
import { type Surveyed, surveyIngress } from "../ingress/survey.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { WithSizes } from "../volumes/sizes.ts";
import { ServiceCensus, serviceFiguresSchema } from "./services.ts";
import { clusterMetricsText } from "./text.ts";

/** This is longer than an election, and shorter than the 10 s for which Prometheus waits. */
export const SCRAPE_MS = 5_000;
/** A proxy that is slower is missing from this scrape. */
const COUNTS_MS = 2_000;
export const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** A newer manager may know more codes. */
const conditionsSchema = z.array(conditionSchema.extend({ code: z.string() }));

/** Asks the manager for one row for each service. Any other node answers null. */
export const CENSUS = {
  schema: z.object({ kind: z.literal("census") }),
  answer: z.array(serviceFiguresSchema).nullable(),
} as const;

/**
 * Returns the metrics of the cluster, as the manager knows them now. Throws OrchError
 * `no-manager` or `unreachable` after `timeoutMs`.
 */
export type ClusterMetrics = (timeoutMs: number) => Promise<string>;

export function clusterMetrics(
  peers: Peers,
  local: Pick<LocalNode, "node" | "request">,
  ingress: Surveyed & Pick<Ingress, "askCounts">,
  withSizes: WithSizes,
): ClusterMetrics {
  let counted = { term: 0, census: new ServiceCensus() };
  const ask = peers.question(CENSUS, async () => {
    const { raft, state } = local.node.replica;
    if (raft.role !== "leader") return null;
    // Another manager may have counted in between, so the counters must start again.
    if (raft.term !== counted.term) counted = { term: raft.term, census: new ServiceCensus() };
    return [...counted.census.take(state)];
  });
  return async (timeoutMs) => {
    const signal = AbortSignal.timeout(timeoutMs);
    const endMs = performance.now() + timeoutMs;
    // This read proves that the manager has a quorum, and has applied all that is committed.
    const read = { kind: "read", query: { kind: "nodes" }, stale: false } as const;
    const response = await local.request(read, timeoutMs);
    if (response.kind === "refused") throw new OrchError(response.fault);
    const nodes = z.array(nodeSchema).parse(response.body);
    const manager = nodes.find((node) => node.manager);
    const readData = async (): Promise<VolumeDataView | undefined> => {
      const query = { kind: "volume-data", volume: null } as const;
      const answer = await local.request({ ...read, query }, timeoutMs);
      // A list that is too large must not cost the scrape its other metrics.
      return answer.kind === "ok" ? withSizes(answer.body) : undefined;
    };
    const [data, found, services, survey] = await Promise.all([
      readData(),
      local.request({ ...read, query: { kind: "conditions" } }, timeoutMs),
      manager ? ask.one(manager, { kind: "census" }, signal) : null,
      // If the ingress hangs, there must be time left to send the rest.
      surveyIngress(ingress, Math.max(1, Math.floor(0.8 * (endMs - performance.now())))),
    ]);
    if (services === null)
      throw new OrchError(fault("no-manager", "The manager has just changed", "Try again."));
    if (found.kind === "refused") throw new OrchError(found.fault);
    const proxies = survey.proxies.flatMap(({ node: id, name, version }) =>
      version === null ? [] : { id, name },
    );
    const countsMs = Math.max(1, Math.floor(Math.min(COUNTS_MS, (endMs - performance.now()) / 2)));
    const counts = await ingress.askCounts.all(proxies, { kind: "route-counts" }, countsMs);
    return clusterMetricsText(
      services,
      nodes,
      survey,
      conditionsSchema.parse(found.body),
      data,
      counts,
    );
  };
}
