import { OrchError } from "../../../lib/errors.ts";
import type {
  ClusterView,
  FollowerView,
  LogView,
  MassFailureHoldView,
} from "../../../contract/cluster.ts";
import type { NodeView } from "../../../contract/nodes.ts";
import { nextSteps } from "../../../state/feature-level.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { MANAGER_MS } from "../../client/client.ts";
import { noManager } from "../no-manager.ts";
import { note, paint, type Part, print, printJson } from "../../output/output.ts";

/** A line of the output: a label and the parts of its value. */
type Row = readonly [string, ...Part[]];

/** `orch cluster status` */
export async function clusterStatus(context: CommandContext): Promise<void> {
  const { client, json, quiet } = context;
  const cluster = await managed(context);
  if (json) return printJson(cluster);
  if (quiet) return print(cluster.id);
  const nodes = await client.get("/v1/nodes");
  const nameOf = (id: string): string => nodes.find((node) => node.id === id)?.name ?? id;
  const names = (ids: readonly string[]): string => ids.map(nameOf).join(", ") || "none";
  const rows: readonly Row[] = [
    ["Cluster", cluster.id],
    ["Manager", cluster.manager === null ? paint("red", "none") : nameOf(cluster.manager)],
    [
      "Quorum",
      cluster.quorum ? "yes" : paint("red", "no (nothing can change until more voters are back)"),
    ],
    ["Voters", names(cluster.voters)],
    ["Standbys", names(cluster.standbys)],
    ["Nodes", `${cluster.nodesReady} of ${cluster.nodes} ready`],
    ["Jobs", String(cluster.jobs)],
    ...holdRows(cluster.massFailureHold),
    ["Tasks", `${cluster.tasksRunning} running, ${cluster.tasksPending} pending`],
    ["Log", logText(cluster, client.dateMs)],
    ...followerRows(cluster.log),
    ["Level", `feature level ${cluster.log.featureLevel}`],
    ["Version", versionsText(nodes) ?? cluster.version],
    ...upgradeRows(cluster),
  ];
  for (const [label, ...value] of rows) {
    print((label === "" ? "" : `${label}:`).padEnd(10), ...value);
  }
}

/**
 * Reads the manager's view of the cluster. If there is no manager, shows what the answering node
 * knows itself, and throws `no-manager`.
 */
async function managed(context: CommandContext): Promise<ClusterView> {
  try {
    return await context.client.get("/v1/cluster", {}, context.timeoutMs ?? MANAGER_MS);
  } catch (error) {
    if (error instanceof OrchError && error.fault.code === "no-manager")
      throw await noManager(context, error);
    throw error;
  }
}

/** Null if all nodes run the same version. */
function versionsText(nodes: readonly NodeView[]): string | null {
  const groups = [...Map.groupBy(nodes, ({ version }) => version)];
  if (groups.length < 2) return null;
  return groups
    .map(([version, some]) => `${version} on ${some.length} of ${nodes.length} nodes`)
    .join(", ");
}

function upgradeRows({ upgrade }: ClusterView): Row[] {
  if (!upgrade) return [];
  const text = `not finalized, so the features of level ${upgrade.level} are off. ${nextSteps(upgrade)}`;
  return [["Upgrade", paint("yellow", text)]];
}

function holdRows(massFailureHold: MassFailureHoldView | null): Row[] {
  if (massFailureHold === null) return [];
  const { down, nodes, held, until } = massFailureHold;
  const lost = `${down} of ${nodes} nodes went down within a minute`;
  const waiting = `${tasks(held)} must wait until ${until}, or until you run \`orch cluster release\``;
  return [["Hold", paint("yellow", `${lost}; ${waiting}`)]];
}

function tasks(count: number): string {
  return count === 1 ? "1 task" : `${count} tasks`;
}

function logText({ commitIndex, term, log }: ClusterView, nowMs: number): string {
  const { entries, snapshotIndex, snapshotAt } = log;
  const age = snapshotAt === null ? "" : `, ${formatAge(nowMs - Date.parse(snapshotAt))} old`;
  const snapshot = snapshotIndex === 0 ? "no snapshot yet" : `snapshot at ${snapshotIndex}${age}`;
  return `index ${commitIndex}, term ${term}; ${entries} entries kept, ${snapshot}`;
}

/** The lines that show how much of the log each follower has. */
function followerRows({ followers, transferee }: LogView): Row[] {
  const rows = followers.map((follower): Row => {
    const text = followerText(follower);
    const who = `${follower.name} (${follower.votes ? "voter" : "standby"}) `;
    return ["", who, follower.active ? text : paint("yellow", text)];
  });
  return transferee === null ? rows : [...rows, ["Transfer", `to ${transferee}, in progress`]];
}

/** How far the log of a follower goes. The manager learns this from the follower's answers. */
function followerText({ match, state, active }: FollowerView): string {
  if (!active)
    return match === 0
      ? "does not answer, so its log is unknown"
      : `does not answer, had ${match} when it last did`;
  if (state === "replicate") return `has ${match}`;
  if (state === "snapshot") return `has ${match}, and is getting a snapshot`;
  return match === 0 ? "answers, but its log is not known yet" : `has at least ${match}`;
}

/** `orch cluster degraded [treat|report]` */
export async function clusterDegraded(
  { client, json, quiet }: CommandContext,
  wanted: "treat" | "report" | undefined,
): Promise<void> {
  if (wanted !== undefined)
    await client.write("POST /v1/cluster/degraded", { body: { policy: wanted } });
  const policy = wanted ?? (await client.get("/v1/cluster")).degradedPolicy ?? "treat";
  if (json) return printJson({ policy });
  if (quiet) return print(policy);
  print(
    policy === "treat"
      ? "treat: other nodes take the visitors and tasks of a degraded node."
      : "report: degraded nodes are only reported.",
  );
}

/**
 * `orch cluster release`: ends the mass-failure hold. It reads the hold first, so that the output
 * can say how many tasks were waiting.
 */
export async function clusterRelease({ client, json, quiet }: CommandContext): Promise<void> {
  const { massFailureHold } = await client.get("/v1/cluster");
  const { changed } = await client.write("POST /v1/cluster/release", {});
  if (json) return printJson({ changed, massFailureHold });
  if (quiet) return print(String(massFailureHold?.held ?? 0));
  if (massFailureHold === null) return note("There was no mass-failure hold.");
  note(
    `The mass-failure hold was released. ${tasks(massFailureHold.held)} of ${massFailureHold.down} nodes can be replaced now.`,
  );
}

/** `orch cluster transfer [NODE]` */
export async function clusterTransfer(
  { client, json, quiet }: CommandContext,
  node: string | null,
): Promise<void> {
  const done = await client.write("POST /v1/cluster/transfer", { body: { node } });
  if (json) return printJson(done);
  if (quiet) return print(done.manager);
  const nodes = await client.get("/v1/nodes");
  const nameOf = (id: string): string => nodes.find((known) => known.id === id)?.name ?? id;
  const { from, manager, changed } = done;
  const now = nameOf(manager);
  note(
    changed
      ? `Node ${now} is the manager now. Before, it was ${nameOf(from)}.`
      : `Node ${now} is already the manager.`,
  );
}
