import { z } from "zod";
import { Repeated } from "../../../io/repeated.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { OutputSaver } from "./saver.ts";
import { isWorker } from "../../../state/nodes/role.ts";

const GATHER_MS = 200;
const ASK_MS = 5_000;
const RETRY_MS = 10_000;

/** Makes a node ask the manager whether a job still exists, or with null, whether each job does. */
export const OUTPUT_CHECK = {
  schema: z.object({ kind: z.literal("output-check"), job: z.string().nullable() }),
  answer: z.null(),
} as const;

/**
 * While this node is the manager, it tells the nodes when a job was removed, and a node that was
 * down when it is back. This only saves time: each node also checks at its start and every hour.
 * Returns a function that begins the watch.
 */
export function removalNotices(
  peers: Peers,
  local: Pick<LocalNode, "node" | "watch">,
  saver: Pick<OutputSaver, "check">,
): () => () => void {
  const ask = peers.question(OUTPUT_CHECK, ({ job }) => saver.check(job).then(() => null));
  /** What each node must still be told. */
  const due = new Map<string, string | null>();
  const add = (node: string, job: string | null): void =>
    void due.set(node, due.has(node) && due.get(node) !== job ? null : job);
  const telling = new Repeated(async () => {
    const { nodes } = local.node.replica.state;
    const up = [...nodes.values()].filter(({ id, liveness }) => due.has(id) && liveness !== "down");
    // A worker learns no names of other jobs, so it checks all of its own.
    const groups = Map.groupBy(up, (node) => (isWorker(node) ? null : (due.get(node.id) ?? null)));
    due.clear();
    for (const [job, group] of groups) {
      const answers = await ask.all(group, { kind: "output-check", job }, ASK_MS);
      for (const { id } of group) if (!answers.has(id) && local.node.isManager) add(id, job);
    }
    return due.size > 0 ? RETRY_MS : Infinity;
  });
  return () => {
    const unwatch = local.watch((events) => {
      if (!local.node.isManager) return;
      for (const { type, job, node, from, to } of events) {
        if (type === "node" && from === "down" && node !== null) add(node, null);
        if (type === "job" && to === "removed")
          for (const id of local.node.replica.state.nodes.keys()) add(id, job);
      }
      if (due.size > 0) telling.runWithin(GATHER_MS);
    });
    return () => {
      unwatch();
      telling.stop();
    };
  };
}
