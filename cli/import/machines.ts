import { isLine, LABEL_KEY } from "../../state/names.ts";
import { swarmNodeId } from "../../state/swarm/ids.ts";
import type { Labels, OrchNode, SwarmNode } from "./shapes.ts";

/** A node of the Swarm, with the node of orch on the same machine. */
export interface Machine {
  readonly swarmId: string;
  readonly hostname: string;
  readonly node: OrchNode | null;
  /** Whether both Swarm and orch can start tasks here. */
  readonly isUsable: boolean;
  readonly isManager: boolean;
  /** The labels that the node of orch still lacks. */
  readonly labels: Labels;
  readonly action: "cordon" | "drain" | null;
  readonly notes: readonly string[];
}

const ACTIONS: Readonly<Record<string, Machine["action"]>> = { pause: "cordon", drain: "drain" };

/** Matches nodes by their address, or else by their name. Swarm does not tell engine ids. */
export function matchMachines(
  swarm: readonly SwarmNode[],
  orch: readonly OrchNode[],
): readonly Machine[] {
  const free = new Set(orch.filter(({ status }) => status !== "left"));
  const pairs = new Map<SwarmNode, OrchNode>();
  // A machine that has joined the Swarm twice is also listed as a node that is down.
  const ready = swarm.filter(({ Status }) => Status.State === "ready");
  for (const nodes of [ready, swarm]) {
    for (const tests of [[hasAddress, hasName], [hasAddress], [hasName]]) {
      const open = nodes.filter((each) => !pairs.has(each));
      const fits = (a: SwarmNode, b: OrchNode): boolean => tests.every((test) => test(a, b));
      for (const each of open) {
        const [node, ...others] = [...free].filter((other) => fits(each, other));
        if (node === undefined || others.length > 0) continue;
        if (open.some((rival) => rival !== each && fits(rival, node))) continue;
        pairs.set(each, node);
        free.delete(node);
      }
    }
  }
  return swarm
    .map((each) => machineOf(each, pairs.get(each) ?? null))
    .toSorted((a, b) => (a.hostname < b.hostname ? -1 : 1));
}

function hasAddress({ Status, ManagerStatus }: SwarmNode, { addresses }: OrchNode): boolean {
  const known = [Status.Addr, ManagerStatus?.Addr.replaceAll(/^\[|\]?:\d+$/g, "")];
  return addresses
    .map((address) => address.split("/")[2] ?? "")
    .some((host) => !/^(?:127\.|::1$|0\.0\.0\.0$)/.test(host) && known.includes(host));
}

function hasName({ Description: { Hostname = "" } }: SwarmNode, { name }: OrchNode): boolean {
  return `${Hostname}.`.toLowerCase().startsWith(`${name}.`.toLowerCase());
}

function machineOf(
  { ID, Spec, Description, Status, ManagerStatus }: SwarmNode,
  node: OrchNode | null,
): Machine {
  const labels: Record<string, string> = {};
  const notes: string[] = [];
  for (const [key, value] of Object.entries({ ...Description.Engine?.Labels, ...Spec.Labels })) {
    const own = node?.labels?.[key];
    if (!LABEL_KEY.test(key) || !isLine(value))
      notes.push(`The label ${key} is not valid in orch.`);
    else if (own === undefined) labels[key] = value;
    else if (own !== value) notes.push(`The label ${key} stays "${own}". Swarm has "${value}".`);
  }
  if (node === null)
    notes.push("It will run no tasks and answer no ports. Run `orch node join` there.");
  else if (ManagerStatus === undefined && node.worker === undefined)
    notes.push(
      `It is a worker in Swarm, but a full member here, which may read every secret. \`orch node demote ${node.name}\` confines it.`,
    );
  const isReady = node?.status === "ready";
  const action = isReady ? (ACTIONS[Spec.Availability] ?? null) : null;
  // Users drain a machine in Swarm to give it to orch.
  const isInUse = (node?.tasks ?? 0) > 0;
  if (action !== null && isInUse)
    notes.push(`It is not ${action}ed as in Swarm, because it already runs tasks of orch.`);
  return {
    swarmId: ID,
    hostname: Description.Hostname ?? ID,
    node,
    isUsable: isReady && Status.State === "ready" && Spec.Availability === "active",
    labels,
    isManager: ManagerStatus !== undefined,
    action: isInUse ? null : action,
    notes,
  };
}

/** Returns the constraint that means the same machine in orch. */
export function constraintHere(text: string, machines: readonly Machine[]): string {
  const [, field, operator, value] =
    /^\s*node\.(id|hostname)\s*(==|!=)\s*(.*?)\s*$/.exec(text.toLowerCase()) ?? [];
  const node = machines.find(
    (each) =>
      each.node !== null && (field === "id" ? each.swarmId : each.hostname.toLowerCase()) === value,
  )?.node;
  if (!node || node.name.toLowerCase() === value) return text;
  return `node.${field} ${operator} ${field === "id" ? swarmNodeId(node.id) : node.name}`;
}
