import { z } from "zod";
import { nodeSchema, type NodeView } from "../../../contract/nodes.ts";
import { type NodeOutputView, OUTPUT_ROUTES, type OutputEntry } from "../../../contract/output.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { type Moment, momentMs } from "../../../lib/moment.ts";
import type { Extent, Found } from "../../features/output/local-output.ts";
import type { Scope } from "../../features/output/scope.ts";
import { type Cluster, handlersOf, json } from "../call.ts";
import { isLimited } from "../own-jobs.ts";
import { outputStream } from "./streams.ts";
import { readTask } from "./tasks.ts";

/** How long a node may take to say what it has. */
const EXTENT_MS = 10_000;

type ScopeQuery = Partial<Record<"job" | "service" | "slot" | "task", string | undefined>>;

export const OUTPUT_HANDLERS = handlersOf(OUTPUT_ROUTES, {
  listOutput: async ({ cluster, query }, { backend }) => {
    const { body, headers } = await cluster.read({ kind: "nodes" });
    const scope = await scopeOf(cluster, query);
    const nodes = z
      .array(nodeSchema)
      .parse(body)
      .filter(({ id, name }) => [id, name].includes(query.node ?? id));
    const range = { since: query.since ?? null, until: query.until ?? null };
    const asked = nodes.filter(({ status }) => status !== "down");
    const limitMs = Math.min(EXTENT_MS, Math.ceil(cluster.left() * 0.8));
    const extents = await backend.output.extents(asked, scope, range, limitMs);
    return json(
      nodes.map((node) => nodeOutput(node, extents.get(node.id), range.since)),
      headers,
    );
  },
  searchOutput: async ({ cluster, params, query }, { backend }) => {
    const { body, headers } = await cluster.read({ kind: "node", node: params.id });
    const scope = await scopeOf(cluster, query);
    const { follow = false, tail = null, since = null, until = null, grep = null } = query;
    if (follow && scope.task === null)
      throw new OrchError(fault("invalid", "Only one task can be followed", "Give `task`."));
    const { id } = nodeSchema.parse(body);
    const search = { follow, tail, since, until, grep };
    // A search may take long to find its first line, so the answer begins without it.
    return outputStream(
      (signal) => backend.output.search(id, scope, search, signal),
      entriesText,
      null,
      headers,
    );
  },
});

async function scopeOf(cluster: Cluster, query: ScopeQuery): Promise<Scope> {
  const { job = null, service = null, slot = null, task = null } = query;
  if (job === null && task === null)
    throw new OrchError(fault("invalid", "The query names no output", "Give `job` or `task`."));
  // The manager refuses a foreign task. One that it has forgotten can be found only with its job.
  if (job === null && isLimited(cluster.token)) await readTask(cluster, task ?? "");
  const view = job === null ? {} : (await cluster.read({ kind: "job", job })).body;
  const { createdIndex = 0 } = z.object({ createdIndex: z.number().optional() }).parse(view);
  return { job, service, slot, task, fromIndex: createdIndex };
}

function nodeOutput(
  node: NodeView,
  extent: Extent | undefined,
  since: Moment | null,
): NodeOutputView {
  const wasDown = since !== null && Date.parse(node.downSince ?? "") < momentMs(since, Date.now());
  const absence = node.status !== "down" ? "silent" : wasDown ? "down-before" : "down";
  return {
    node: node.id,
    nodeName: node.name,
    status: extent === undefined ? absence : "answered",
    slots: extent?.slots ?? [],
    beginsAt: isoOrNull(extent?.beginsAtMs ?? null),
    lostUntil: isoOrNull(extent?.lostUntilMs ?? null),
    diskFullAt: isoOrNull(extent?.diskFullAtMs ?? null),
  };
}

function isoOrNull(timeMs: number | null): string | null {
  return timeMs === null ? null : new Date(timeMs).toISOString();
}

function entriesText({ lines, missing }: Found): string {
  const entries: OutputEntry[] = [
    ...lines.map(({ timeMs, ...line }) => ({ ...line, time: new Date(timeMs).toISOString() })),
    ...missing.map(({ why, ...task }) => ({ ...task, missing: why })),
  ];
  return entries.map((entry) => `${JSON.stringify(entry)}\n`).join("");
}
