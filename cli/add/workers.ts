import { parseArgs } from "node:util";
import type { NodeView } from "../../contract/nodes.ts";
import { fault, faultOf, OrchError } from "../../lib/errors.ts";
import type { Cluster, Placement } from "./cluster.ts";
import type { Finished } from "./root-shell.ts";

/* What `orch node add` does differently for a worker. */

type Output = Pick<Finished, "stdout" | "stderr">;

/** Reads the labels and the datacenter from the flags of a new node. */
export function placementOf(settings: readonly string[]): Placement {
  const options = {
    label: { type: "string", multiple: true },
    datacenter: { type: "string" },
  } as const;
  const { values } = parseArgs({ args: [...settings], options, strict: false });
  const pairs = (values.label ?? []).map((each) => String(each).split(/=(.*)/s, 2));
  const datacenter = typeof values.datacenter === "string" ? values.datacenter : null;
  return { labels: Object.fromEntries(pairs), datacenter };
}

/** A node that starts prints its own id before any other. */
export function nodeNamedIn<Node extends Pick<NodeView, "id">>(
  { stdout, stderr }: Output,
  nodes: readonly Node[],
): Node | undefined {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  return `${stdout} ${stderr}`.split(/\W+/).flatMap((word) => byId.get(word) ?? [])[0];
}

/**
 * Gives a new worker the labels and the datacenter of its settings, because its own do not count.
 * `start` is the output of its join. Throws OrchError.
 */
export async function placeWorker(
  machine: string,
  { admin, nodes: before }: Pick<Cluster, "admin" | "nodes">,
  settings: readonly string[],
  start: Output,
): Promise<void> {
  const placement = placementOf(settings);
  if (placement.datacenter === null && Object.keys(placement.labels).length === 0) return;
  const failure = (why: string): OrchError => {
    const message = `${machine} has joined as a worker, but has not got its labels: ${why}`;
    const hint = "Find its name with `orch node ls`, and set them with `orch node label`.";
    return new OrchError(fault("conflict", message, hint));
  };
  const failed = (error: unknown): never => {
    throw failure(faultOf(error).message);
  };
  // The machine must not steer the labels to another node.
  const fresh = (await admin.nodes().catch(failed)).filter(
    ({ id, worker }) => worker === "confined" && !before.some((old) => old.id === id),
  );
  const node = nodeNamedIn(start, fresh);
  if (node === undefined) throw failure("it has named no new worker");
  await admin.label(node.id, placement).catch(failed);
}

export function alreadyFull(machine: string): OrchError {
  const message = `${machine} is a full member already, so it cannot be added as a worker`;
  const hint = "Make it a worker with `orch node demote NODE`.";
  return new OrchError(fault("conflict", message, hint));
}
