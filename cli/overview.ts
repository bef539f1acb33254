import { isProblem } from "../conditions/condition.ts";
import type { ClusterView } from "../contract/cluster.ts";
import type { Condition } from "../contract/conditions.ts";
import type { JobView } from "../contract/jobs/jobs.ts";
import type { NodeView } from "../contract/nodes.ts";
import type { Badge } from "../contract/page.ts";
import { counted } from "../lib/words.ts";
import { type Client, MANAGER_MS } from "./client/client.ts";

/** What `orch status` and the first screen of the page show. */
export interface Overview {
  /** Null if the answering node knows only the nodes. There are no jobs then. */
  readonly cluster: ClusterView | null;
  readonly nodes: readonly NodeView[];
  readonly jobs: readonly JobView[];
  readonly conditions: readonly Condition[];
}

/** A long list may take this long on a slow link. */
export const LIST_MS = 15_000;

/** Asks the manager, or a node's own copy of the log, or only its gossip. Throws OrchError. */
export async function readOverview(
  client: Pick<Client, "get">,
  source: "manager" | "log" | "gossip",
  waitMs: number = MANAGER_MS,
): Promise<Overview> {
  const consistency = source === "manager" ? undefined : "stale";
  const cluster =
    source === "gossip" ? null : await client.get("/v1/cluster", { consistency }, waitMs);
  const [nodes, jobs, conditions] = await Promise.all([
    client.get("/v1/nodes", { consistency }, LIST_MS),
    cluster === null ? [] : client.get("/v1/jobs", { consistency }, LIST_MS),
    client.get("/v1/conditions", { consistency }, LIST_MS),
  ]);
  return { cluster, nodes, jobs, conditions };
}

export function headline(conditions: readonly Condition[]): Badge {
  const has = (wanted: Condition["severity"]): boolean =>
    conditions.some(({ severity }) => severity === wanted);
  const { length } = conditions.filter(isProblem);
  if (length > 0)
    return { text: counted(length, "problem"), tone: has("critical") ? "bad" : "warn" };
  return has("progress")
    ? { text: "Changes are under way", tone: "busy" }
    : { text: "All is well", tone: "good" };
}
