import { ownerOf } from "../services/owner.ts";
import { isTerminal, type Task } from "../tasks/task.ts";
import { networkKeys } from "./networks.ts";
import type { EndpointRow, PeerRow, ServiceRow } from "./rows.ts";

/*
 * Each row has topics, and a node gets the rows of the topics that it follows. A worker may connect
 * only to the containers whose rows it gets.
 */

/** The topic that every node follows. */
export const EVERYWHERE = "everywhere";
const PUBLISHED = "published";
export const ROUTED = "routed";

export function networkTopic(key: string): string {
  return `network ${key}`;
}

function jobTopic(job: string): string {
  return `job ${job}`;
}

export function topicsOfRow(row: ServiceRow | EndpointRow): readonly string[] {
  const { job, ports, networks } = row;
  const keys = networks.map((network) => (typeof network === "string" ? network : network.key));
  const topics = [jobTopic(job), ...keys.map(networkTopic)];
  if (ports.length > 0 || "takenPorts" in row) topics.push(PUBLISHED);
  if ("routes" in row || "routePorts" in row) topics.push(ROUTED);
  return topics;
}

/** A process has no network of its own, and reaches all services of its job. */
export function topicsOfTask(task: Task | undefined): readonly string[] {
  if (task?.spec.overlay === undefined || isTerminal(task.state)) return [];
  const networks = networkKeys(task.job, task.spec).map(networkTopic);
  return task.address === null ? [jobTopic(ownerOf(task.job, task.spec)), ...networks] : networks;
}

/** The topics that a node follows whichever containers it has. */
export function topicsOfPeer({ workerTopics = [PUBLISHED, ROUTED] }: PeerRow): readonly string[] {
  return [EVERYWHERE, ...workerTopics];
}
