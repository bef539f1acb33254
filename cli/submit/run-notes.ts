import { isLoopbackHost } from "../../lib/loopback.ts";
import { isPrivateHost, parseTcp } from "../../lib/tcp-address.ts";
import type { JobDiffView } from "../../contract/history.ts";
import type { JobPutView } from "../../contract/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import { type Client, pathOf } from "../client/client.ts";
import { taskUrls, urlLines } from "../output/port-views.ts";

/*
 * What `orch run` adds to its report. The job was submitted by then, so a read that fails here must
 * not fail the command.
 */

/** Explains a first version above 1, and numbers of replicas that the submission has replaced. */
export async function versionNotes(
  client: Pick<Client, "get">,
  { name, version, changed }: JobPutView,
): Promise<readonly string[]> {
  if (!changed || version === 1) return [];
  const path = pathOf("jobs", name, `/diff?to=${version}`);
  const diff = await client.get<JobDiffView>(path).catch(() => null);
  if (diff === null) return [];
  if (diff.from === null)
    return [`Job ${name} is new. It begins at version ${version}, above those of removed jobs.`];
  return diff.services.flatMap(({ service, keys }) => {
    const { from = null, to = null } = keys.find(({ key }) => key === "deploy.replicas") ?? {};
    if (from === null || to === null) return [];
    return `This run changes the replicas of ${name}.${service} from ${from} to ${to}. A run replaces what \`orch scale\` has set.`;
  });
}

/** Like `urlLines`, with a second line for a port whose node also has a public address. */
export async function reachableUrls(
  client: Pick<Client, "get">,
  tasks: readonly TaskView[],
): Promise<readonly string[]> {
  if (!taskUrls(tasks).some(({ port }) => isPrivateHost(port.address))) return urlLines(tasks);
  const nodes = await client.get<readonly NodeView[]>("/v1/nodes").catch(() => []);
  const byId = new Map(nodes.map((node) => [node.id, node]));
  return urlLines(tasks, (task, address) => {
    const node = byId.get(task.node ?? "");
    // A port that listens on one address was meant for that network only.
    if (node === undefined || !["0.0.0.0", "::"].includes(node.publishAddress ?? "")) return null;
    const [own, ...others] = node.addresses.flatMap((each) => parseTcp(each)?.host ?? []);
    return own === address && isPrivateHost(own) ? (others.find(isPublic) ?? null) : null;
  });
}

/** IPv6 is left out, because a router translates only IPv4. */
function isPublic(host: string): boolean {
  return (
    !host.includes(":") &&
    !isPrivateHost(host) &&
    !isLoopbackHost(host) &&
    !host.startsWith("169.254.")
  );
}
