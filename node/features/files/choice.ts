import { posix } from "node:path";
import type { FilesInput, FilesSource } from "../../../contract/data/volume-files.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { isoTime } from "../../../lib/time.ts";
import { listInWords } from "../../../lib/words.ts";
import { isWithin } from "../../../runtime/data/paths.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { clonesAtWork } from "../../../state/data/clones.ts";
import { datasetOf, partsOf } from "../../../state/data/dataset.ts";
import { isKept, nameOfKept } from "../../../state/data/kept.ts";
import { usesOf } from "../../../state/data/protection.ts";
import {
  type BackupTarget,
  isOpen,
  replacesData,
  operationsOn,
  type Part,
  participleOf,
} from "../../../state/data/records.ts";
import type { NodeId } from "../../../state/ids.ts";
import { snapshotsOf } from "../../../state/job-snapshots/snapshots.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import type { VolumeRecord } from "../../../state/tasks/volume.ts";
import { shortNameFor } from "../../core/views/data/names.ts";
import { savedPart } from "../backups/data-snapshot.ts";
import { chooseData, recordNamed } from "../backups/restore-plan.ts";
import type { Snapshot } from "../backups/snapshots.ts";
import type { FilesOrder } from "./requests.ts";

/* Decides which files a user means, where they come from, and which node fetches them. */

const BY_HAND = "Get the files with --to DIR, and bring them back with `orch cp --chown`.";

export type Wanted = Pick<FilesOrder, "name" | "part" | "path" | "neighbours">;

export interface Chosen {
  readonly source: FilesSource;
  readonly from: FilesOrder["from"];
  /** Null if the manager can do it. */
  readonly node: NodeId | null;
}

/** An absolute path is one in a container. Throws OrchError `invalid` if it leaves the volume. */
export function locate(state: ClusterState, record: VolumeRecord, text: string): Wanted {
  const name = shortNameFor(state, record.name, record.slot);
  if (text.split("/").includes(".."))
    throw new OrchError(fault("invalid", `The path ${text} has ".."`, "Write it without that."));
  const parts = partsOf(state, [record]).flatMap((each) => each.parts);
  const mounts = usesOf(state, record).flatMap(({ target, mount }) => {
    const part = parts.find((each) => each.kind !== "anonymous" || each.target === target);
    const subpath = (mount && "subpath" in mount && mount.subpath) || "";
    return part ? { part, target: posix.join("/", target, "."), subpath } : [];
  });
  const full = posix.resolve("/", text);
  const mount = mounts
    .filter(({ target }) => text.startsWith("/") && isWithin(full, posix.resolve(target)))
    .toSorted((a, b) => b.target.length - a.target.length)[0];
  const isFromTop = parts.length === 1 && (full === "/" || !text.startsWith("/"));
  const part = mount?.part ?? (isFromTop ? parts[0] : undefined);
  if (part === undefined) {
    const targets = listInWords([...new Set(mounts.map(({ target }) => target))]);
    const message = `The path ${text} is not in ${name}, which is mounted at ${targets || "no path"}`;
    const other = parts.length === 1 ? ", or one without a / at its start" : "";
    throw new OrchError(fault("invalid", message, `Give a path as in the container${other}.`));
  }
  const inner = mount && posix.resolve("/", mount.subpath, posix.relative(mount.target, full));
  const all = partsOf(state, datasetOf(state, record).records).flatMap((each) => each.parts);
  const neighbours = [part, ...all].map(({ id }) => id);
  return { name, part, path: (inner ?? full).slice(1), neighbours };
}

/** Returns data on a node's disk, or null if the files must come from a backup. */
export function chooseKept(
  state: ClusterState,
  record: VolumeRecord,
  { name, part }: Wanted,
  { snapshot: id, target, cluster, atMs = Infinity }: FilesInput,
): Chosen | null {
  if (id?.startsWith("replaced")) return chooseReplaced(state, record, { name, part }, id);
  const prefersBackup = id === undefined && (record.backups ?? []).length > 0;
  if (prefersBackup || (target ?? cluster) !== undefined) return null;
  for (const snapshot of snapshotsOf(state, record.job)) {
    const dateMs = Math.floor(snapshot.atMs + state.dateOffsetMs);
    if (id === undefined ? dateMs > atMs : id !== String(snapshot.id)) continue;
    const source = { id: String(snapshot.id), at: isoTime(dateMs), target: null };
    // A replica on another node has other files under the same path.
    const rows = snapshot.rows.filter(
      (row) => row.slot === record.slot || row.node === record.node,
    );
    for (const { parts, generation, node } of rows)
      for (const holder of parts) {
        const inner = wayTo(holder, part);
        if (inner === null) continue;
        const from = { kind: "generation", holder, generation, inner } as const;
        return { source: { kind: "snapshot", ...source }, from, node };
      }
  }
  const mayBeBackup = id === undefined || id.length >= 8;
  if (mayBeBackup && state.backupTargets.size > 0) return null;
  const message = `No ${id ? `snapshot ${id}` : "backup or snapshot"} has ${name}${atMs < Infinity ? " from that time" : ""}`;
  const hint = `\`orch snapshot ls ${record.job}\` and \`orch backup ls\` show what there is.`;
  throw new OrchError(fault("not-found", message, hint));
}

function chooseReplaced(
  state: ClusterState,
  record: VolumeRecord,
  { name, part }: Pick<Wanted, "name" | "part">,
  id: string,
): Chosen {
  const row = state.keptData
    .where(nameOfKept, record.name)
    .find((each) => each.generation === id && each.parts[0]?.id === part.id && isKept(state, each));
  if (row === undefined) {
    const hint = "`orch volume ls --kept` shows what there is.";
    throw new OrchError(fault("not-found", `No node keeps "${id}" of ${name}`, hint));
  }
  return {
    source: { kind: "replaced", id, at: null, target: null },
    from: { kind: "generation", holder: part, generation: id, inner: "" },
    node: row.node,
  };
}

/** A mounted folder may be saved as a piece of another one. */
function wayTo(holder: Part, part: Part): string | null {
  if (holder.id === part.id) return "";
  const isInside = holder.kind === "path" && part.kind === "path";
  return isInside && isWithin(part.path, holder.path) ? part.path.slice(holder.path.length) : null;
}

export function chooseBackup(
  all: readonly Snapshot[],
  target: BackupTarget,
  record: VolumeRecord,
  wanted: Wanted,
  input: FilesInput,
): Chosen {
  const { snapshot } = chooseData(all, target, record, input);
  const [{ id, dateMs }, { name, repository }] = [snapshot, target];
  return {
    source: { kind: "backup", id, at: isoTime(dateMs), target: name },
    from: { kind: "backup", repository, snapshot: id, saved: savedPart(snapshot, wanted) },
    node: input.action === "restore" ? record.node : null,
  };
}

/** Throws OrchError `conflict` unless the volume's node can write these files now. */
export function requireInPlace(
  state: ClusterState,
  { name, slot, node }: VolumeRecord,
  chosen: Pick<Chosen, "node" | "source">,
): void {
  const [record, shown] = [recordNamed(state, name, slot), shortNameFor(state, name, slot)];
  const refusal = (reason: string, hint: string): OrchError =>
    new OrchError(fault("conflict", `Cannot restore files in ${shown}, because ${reason}`, hint));
  const rival = operationsOn(state, datasetOf(state, record).records).find(
    (each) => isOpen(each) && (replacesData(each) || each.request.kind === "delete"),
  );
  if (rival !== undefined)
    throw refusal(`it is being ${participleOf(rival.request)}`, "Repeat the command after that.");
  if (clonesAtWork(state).some(({ purpose, of }) => purpose === "rename" && of === record.job))
    throw refusal("its job is being renamed", "Repeat the command with the new name.");
  if (record.node !== node) throw refusal("it has moved meanwhile", "Repeat the command.");
  if (chosen.node !== node) throw refusal("those files are on another node", BY_HAND);
  const owner = state.nodes.get(node);
  if (chosen.source.kind === "backup" && owner !== undefined && isWorker(owner))
    throw refusal(`${owner.name} is a worker, and gets no password of a backup target`, BY_HAND);
}
