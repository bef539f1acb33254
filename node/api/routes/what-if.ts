import { setImmediate as nextTurn } from "node:timers/promises";
import { z } from "zod";
import { ingressFindings, worstFindingsFirst } from "../../../conditions/what-if.ts";
import { jobSpecSchema } from "../../../state/schemas/jobs/job.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import {
  type Consequence,
  nodeLossSchema,
  type NodeLossView,
  WHAT_IF_ROUTES,
  type WhatIfView,
} from "../../../contract/what-if.ts";
import { faultOf } from "../../../lib/errors.ts";
import { keyOf } from "../../../state/data/records.ts";
import type { JobSpec } from "../../../state/spec.ts";
import { type Cluster, handlersOf, json } from "../call.ts";
import { snippetsOf } from "../what-if-snippets.ts";

/** The share of the client's time that is kept for the sizes and for the answer. */
const RESERVE = 0.2;

export const WHAT_IF_HANDLERS = handlersOf(WHAT_IF_ROUTES, {
  getWhatIf: async ({ cluster, query }, { backend }) => {
    const reserveMs = cluster.left() * RESERVE;
    const { body, headers } = await cluster.read({ kind: "nodes" });
    const ingress = await backend.ingress.status(cluster.left());
    const up = z
      .array(nodeSchema)
      .parse(body)
      .filter(({ status }) => status !== "down");
    const { losses, unjudged } =
      query.node === undefined
        ? await inTurns(cluster, up, reserveMs)
        : { losses: [await lossOf(cluster, query.node)], unjudged: [] };
    const sizes = await sizesFor(cluster, losses);
    const withSize = ({ data, ...finding }: Consequence): Consequence => ({
      ...finding,
      data: data && { ...data, bytes: sizes.get(keyOf(data)) ?? data.bytes },
    });
    const nodes = losses.map((loss) => {
      const all = [...loss.findings.map(withSize), ...ingressFindings(ingress, loss)];
      return Object.assign(loss, { findings: worstFindingsFirst(all) });
    });
    const isCritical = nodes.some(({ findings }) => findings[0]?.severity === "critical");
    const snippets = await snippetsOf(nodes, (job) => specOf(cluster, job));
    const isSafe = !isCritical && unjudged.length === 0;
    const view: WhatIfView = { isSafe, nodes, unjudged, snippets };
    return json(view, headers);
  },
});

/** Undefined if the job is gone, or if the caller's token may not read its spec. */
async function specOf(cluster: Pick<Cluster, "read">, job: string): Promise<JobSpec | undefined> {
  try {
    const { body } = await cluster.read({ kind: "present-spec", job });
    return z.object({ spec: jobSpecSchema.optional() }).parse(body).spec;
  } catch (error) {
    if (faultOf(error).code !== "forbidden") throw error;
    return undefined;
  }
}

async function lossOf(cluster: Pick<Cluster, "read">, node: string): Promise<NodeLossView> {
  return nodeLossSchema.parse((await cluster.read({ kind: "what-if", node })).body);
}

/** Asks about one node at a time, so that the manager does its other work in between. */
export async function inTurns(
  cluster: Pick<Cluster, "left" | "read">,
  nodes: readonly { readonly id: string; readonly name: string }[],
  reserveMs: number,
): Promise<{ losses: readonly NodeLossView[]; unjudged: readonly string[] }> {
  const losses: NodeLossView[] = [];
  for (const [at, { id }] of nodes.entries()) {
    if (cluster.left() < reserveMs)
      return { losses, unjudged: nodes.slice(at).map(({ name }) => name) };
    try {
      losses.push(await lossOf(cluster, id));
    } catch (error) {
      // The node may have gone down, or have been removed, since the list was read.
      if (!["conflict", "not-found"].includes(faultOf(error).code)) throw error;
    }
    await nextTurn();
  }
  return { losses, unjudged: [] };
}

/** Data without copies has no size in the state, so its node measures it. */
async function sizesFor(
  cluster: Cluster,
  losses: readonly NodeLossView[],
): Promise<ReadonlyMap<string, number | null>> {
  if (!losses.some(({ findings }) => findings.some(({ code }) => code.endsWith("data-lost"))))
    return new Map();
  try {
    const { body } = await cluster.read({ kind: "volume-data", volume: null });
    const { volumes } = await cluster.inspector.withSizes(body);
    return new Map(volumes.map((volume) => [keyOf(volume), volume.bytes]));
  } catch (error) {
    if (faultOf(error).code !== "too-large") throw error;
    return new Map();
  }
}
