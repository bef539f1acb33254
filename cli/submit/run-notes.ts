import { isLoopbackHost } from "../../lib/net/loopback.ts";
import { isPrivateHost, parseTcp } from "../../lib/net/tcp-address.ts";
import type { JobPutView } from "../../contract/jobs/jobs.ts";
import type { NodeView } from "../../contract/nodes.ts";
import type { TaskView } from "../../contract/tasks.ts";
import type { Client } from "../client/client.ts";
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
  if (!changed || version === null || version === 1) return [];
  const diff = await client.get("/v1/jobs/{name}/diff", { name, to: version }).catch(() => null);
  if (diff === null) return [];
  if (diff.from === null)
    return [
      `Job ${name} is new. It begins at version ${version}, because every new job counts on from the versions of all removed ones.`,
    ];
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
  const ports = taskUrls(tasks).map(({ port }) => port);
  if (!ports.some(({ address, mode }) => mode === "ingress" || isPrivateHost(address)))
    return urlLines(tasks);
  const nodes = await client.get("/v1/nodes").catch(() => []);
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const outside = (task: TaskView, address: string): string | null => {
    const node = byId.get(task.node ?? "");
    // A port that listens on one address was meant for that network only.
    if (node === undefined || !publishesOnAll(node)) return null;
    const [own, ...others] = hostsOf(node);
    return own === address && isPrivateHost(own) ? (others.find(isPublic) ?? null) : null;
  };
  const shown = tasks.flatMap((task) => atFullMember(task, nodes));
  return urlLines(
    shown,
    outside,
    nodes.some(({ worker }) => worker !== undefined),
  );
}

/** Shows a service's ports at a full member, because a worker drops them when its task moves. */
function atFullMember(task: TaskView, nodes: readonly NodeView[]): readonly TaskView[] {
  const own = nodes.find(({ id }) => id === task.node);
  const full = nodes.find(
    ({ worker, status, overlay }) =>
      worker === undefined &&
      overlay?.status === "on" &&
      ["ready", "cordoned", "draining"].includes(status ?? ""),
  );
  const address = full && publishedAt(full);
  if (own?.worker === undefined || full === undefined || address === undefined) return [task];
  const moved = task.ports.filter(
    (port) => port.mode === "ingress" && port.address === publishedAt(own),
  );
  return [
    { ...task, node: full.id, ports: moved.map((port) => ({ ...port, address })) },
    { ...task, ports: task.ports.filter((port) => !moved.includes(port)) },
  ];
}

function publishedAt(node: NodeView): string | undefined {
  return publishesOnAll(node) ? hostsOf(node)[0] : (node.publishAddress ?? undefined);
}

function publishesOnAll({ publishAddress }: NodeView): boolean {
  return publishAddress === "0.0.0.0" || publishAddress === "::";
}

function hostsOf({ addresses }: NodeView): readonly string[] {
  return addresses.flatMap((each) => parseTcp(each)?.host ?? []);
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
