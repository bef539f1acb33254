import { randomUUID } from "node:crypto";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { AddedTargetView, Credentials, TargetInput } from "../../../contract/data/backups.ts";
import { mapParallel } from "../../../io/parallel.ts";
import { fault, faultOf, messageOf, OrchError } from "../../../lib/errors.ts";
import { isBefore } from "../../../lib/programs.ts";
import { didYouMean } from "../../../lib/suggest.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import type { BackupTarget, OrderOf } from "../../../state/data/records.ts";
import { tooEarlyFault } from "../../../state/feature-level.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { BACKUP_PREFIX } from "../../../state/names.ts";
import { newerPart } from "../../../state/schemas/levels.ts";
import { backupTargetSchema } from "../../../state/schemas/services/protection.ts";
import { isPath, normalRepository } from "./address.ts";
import {
  ensurePrograms,
  folderOf,
  presentState,
  storedCredentials,
  type TaskContext,
  write,
} from "./context.ts";
import { type Listing, listSnapshots, openOrCreate, openRepository } from "./repository.ts";
import { type Access, FORMAT_2_SINCE } from "./restic.ts";
import { belongsTo } from "./snapshots.ts";
import { adoptedRounds } from "./writers.ts";
import { isWorker } from "../../../state/nodes/role.ts";

const USUAL = { everyMs: 86_400_000, keep: { last: 3, daily: 7, weekly: 4, monthly: 6 } } as const;
const PROBES_AT_ONCE = 16;

export async function accessTo(
  context: TaskContext,
  repository: string,
  credentials: Credentials,
): Promise<Access> {
  const { signal } = context;
  // The log would refuse the target too, but only after its repository was created.
  const { featureLevel } = context.loop.node.replica.state;
  const part = newerPart(backupTargetSchema.shape.repository, repository, featureLevel);
  if (part !== null) throw new OrchError(tooEarlyFault(part, featureLevel, null));
  await ensurePrograms(context, repository, signal);
  return { repository, credentials, cache: folderOf(context, "cache"), signal };
}

export function targetNamed({ backupTargets }: ClusterState, name: string): BackupTarget {
  const target = backupTargets.get(name);
  if (target !== undefined) return target;
  const hint = didYouMean(name, backupTargets.keys(), "orch backup ls");
  throw new OrchError(fault("not-found", `There is no backup target "${name}"`, hint));
}

export async function listingOf(
  context: TaskContext,
  { name, repository }: BackupTarget,
): Promise<Listing> {
  const access = await accessTo(context, repository, storedCredentials(context, name));
  await openRepository(access);
  return listSnapshots(access);
}

/** Adds a target, or changes its settings and credentials. */
export async function addTarget(
  context: TaskContext,
  name: string,
  input: TargetInput,
): Promise<AddedTargetView> {
  const [repository, state] = [normalRepository(input.repository), await presentState(context)];
  requireNoRival(state, { name, repository });
  const access = await accessTo(context, repository, input.credentials);
  const probe = isPath(repository) ? requireShared : probeNodes;
  const { oldNodes, host } = await probe(context, repository);
  const isNew = await openOrCreate(access, oldNodes);
  const { snapshots, rows } = isNew ? { snapshots: [], rows: [] } : await listSnapshots(access);
  const old = state.backupTargets.get(name);
  // A target that is added again still has the backups from before the cluster's restore.
  const { ancestors = [] } = snapshots.find(({ cluster }) => cluster === state.clusterId) ?? {};
  const lineage = old?.lineage ?? { cluster: state.clusterId, ancestors };
  const { everyMs = (old ?? USUAL).everyMs, verifyEveryMs = old?.verifyEveryMs } = input;
  const keep = Object.assign({}, (old ?? USUAL).keep, input.keep);
  const found = { onNode: host?.id, rounds: adoptedRounds({ snapshots, rows }, lineage.cluster) };
  const target = { name, repository, everyMs, verifyEveryMs, keep, lineage, ...found };
  await storeTarget(context, target, input.credentials);
  const others = snapshots.filter((each) => !belongsTo(lineage, each));
  const otherClusters = [...new Set(others.map(({ cluster }) => cluster))];
  return { isNew, otherClusters, onNode: host?.name };
}

export type Target = OrderOf<"upload">["target"];

/** Two targets with one repository would prune each other's snapshots. */
export function rivalOf(
  state: ClusterState,
  { name, repository }: Pick<Target, "name" | "repository">,
): BackupTarget | undefined {
  return [...state.backupTargets.values()].find(
    (each) => (each.name === name) !== (each.repository === repository),
  );
}

export function requireNoRival(
  state: ClusterState,
  target: Pick<Target, "name" | "repository">,
): void {
  const rival = rivalOf(state, target);
  if (rival === undefined) return;
  const message = `The backup target ${rival.name} already exists, with the repository ${rival.repository}`;
  throw new OrchError(
    fault("conflict", message, `To replace it, first run \`orch backup rm ${rival.name}\`.`),
  );
}

export async function storeTarget(
  context: TaskContext,
  target: Target,
  credentials: Credentials,
): Promise<void> {
  const sealed = await context.vault.seal(
    BACKUP_PREFIX + target.name,
    Buffer.from(JSON.stringify(credentials)),
  );
  await write(context, {
    kind: "backup-target-put",
    target: backupTargetSchema.parse(target),
    sealed,
  });
}

interface Probes {
  /** The names of the nodes whose restic knows only format 1. */
  readonly oldNodes: readonly string[];
  /** The node on whose own disk the repository is. */
  readonly host: NodeRecord | undefined;
}

/** Each node may have a folder of this name, so they must see a file that was just written. */
async function requireShared(context: TaskContext, repository: string): Promise<Probes> {
  const marker = `probe-${randomUUID()}`;
  try {
    await mkdir(repository, { recursive: true, mode: 0o700 });
    await writeFile(join(repository, marker), "", { flush: true });
  } catch (error) {
    const message = `Node ${context.loop.node.local().name} cannot write to ${repository}: ${messageOf(error)}`;
    throw new OrchError(fault("invalid", message, "Give a folder that all nodes share."), error);
  }
  try {
    return await probeNodes(context, repository, marker);
  } finally {
    await rm(join(repository, marker));
  }
}

/** Throws unless the full members that are up have restic and reach the repository. */
export async function probeNodes(
  context: TaskContext,
  repository: string,
  marker: string = "config",
): Promise<Probes> {
  context.say("checking the nodes");
  const nodes = [...(await presentState(context)).nodes.values()].filter(
    (node) => node.liveness === "ready" && !isWorker(node),
  );
  const answers = await mapParallel(nodes, PROBES_AT_ONCE, (node) =>
    context.probe(node, repository, marker).catch((error: unknown) => {
      const cause = faultOf(error);
      throw new OrchError({ ...cause, message: `Node ${node.name}: ${cause.message}` }, error);
    }),
  );
  const oldNodes = nodes.flatMap(({ name }, at) =>
    isBefore(answers[at]?.resticVersion ?? null, FORMAT_2_SINCE) ? name : [],
  );
  return { oldNodes, host: nodes.find((_, at) => answers[at]?.isLocal) };
}
