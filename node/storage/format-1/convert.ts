import { createHmac } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { applyChange, decodeChange, EMPTY_MEMBERSHIP } from "../../../consensus/membership.ts";
import type { Entry } from "../../../consensus/message.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { ClusterState } from "../../../state/cluster.ts";
import { nodeId } from "../../../state/ids.ts";
import { after } from "../../../runtime/format-1/convert.ts";
import { type DiskImage, type DiskWrite, type Identity, NO_WRITE } from "../../core/ports/disk.ts";
import { isWorkerCheckpoint } from "../records.ts";
import { nearest } from "../../../runtime/format-1/allowed.ts";
import { Patches } from "../../../runtime/format-1/patches.ts";
import { checkpointOf } from "../../../runtime/format-1/rows.ts";
import { applyEntry } from "../../../runtime/format-1/rules.ts";
import { checkpointShape, entryShape, identityShape } from "../../../runtime/format-1/shapes.ts";
import { OldState, readSnapshot } from "../../../runtime/format-1/state.ts";

/** The size of the largest entry that nodes can send to each other. */
const MAX_ENTRY_BYTES = 4 << 20;

export interface Converted {
  /** The write that fills a new log. */
  readonly write: DiskWrite;
  /** The content of the snapshot that the write names, if it names one. */
  readonly state: ClusterState;
  /** One line for each value of a present service that was changed. */
  readonly changes: readonly string[];
}

/**
 * Converts the log of one node. `chunks` are those of its snapshot. The committed entries become a
 * snapshot. Only Raft can decide about the others, so each keeps its index and term, and becomes a
 * patch with the effect that the old rules give it. Throws OrchError data-older.
 */
export function convertLog(image: DiskImage, chunks: readonly Uint8Array[]): Converted {
  const { hardState, snapshot } = image;
  const texts = chunks.map((chunk) => new TextDecoder().decode(chunk));
  const old = snapshot === null ? new OldState() : readSnapshot(texts);
  const entries = image.entries.filter(({ index }) => index > (snapshot?.index ?? 0));
  let meta = snapshot;
  for (const entry of entries.filter(({ index }) => index <= hardState.commit)) {
    let membership = meta?.membership ?? EMPTY_MEMBERSHIP;
    const outcome = entry.kind === "conf" && applyChange(membership, decodeChange(entry.data));
    if (outcome !== false && outcome.kind === "changed") ({ membership } = outcome);
    if (hasCommand(entry)) apply(old, entry);
    meta = { index: entry.index, term: entry.term, membership };
  }
  const patches = new Patches();
  const state = after(new ClusterState(), patches.next(old), old);
  let last = state;
  const tail = entries
    .filter(({ index }) => index > hardState.commit)
    .map((entry) => {
      if (!hasCommand(entry)) return entry;
      apply(old, entry);
      const patch = patches.next(old);
      // Try the patch now, because a node that cannot apply an entry has to stop.
      last = after(last, patch, old);
      const data = new TextEncoder().encode(JSON.stringify(patch));
      if (data.length > MAX_ENTRY_BYTES) throw tooLarge(entry.index);
      return { ...entry, data };
    });
  const worker = image.worker && checkpointOf(checkpointShape.parse(image.worker));
  const write: DiskWrite = {
    ...NO_WRITE,
    identity: image.identity && identityOf(image.identity),
    hardState,
    compaction: meta && { meta, base: { index: meta.index, term: meta.term }, dropLog: true },
    entries: tail,
    worker: isWorkerCheckpoint(worker) ? worker : null,
  };
  return { write, state, changes: changesOf(old) };
}

function hasCommand({ kind, data }: Entry): boolean {
  return kind === "normal" && data.length > 0;
}

function apply(old: OldState, { index, data }: Entry): void {
  applyEntry(old, index, entryShape.parse(JSON.parse(new TextDecoder().decode(data))));
}

function changesOf({ jobs }: OldState): readonly string[] {
  return [...jobs.values()].flatMap(({ name, services }) =>
    services.flatMap((service) =>
      Object.entries(nearest(service))
        .filter(([field, value]) => !isDeepStrictEqual(value, Reflect.get(service, field)))
        .map(
          ([field, value]) =>
            `Service ${name}.${service.name}: changed ${field} to ${JSON.stringify(value)}, because the old value is no longer allowed`,
        ),
    ),
  );
}

function tooLarge(index: number): OrchError {
  const message = `The older orch was stopped during log entry ${index}, which changes too much to be converted`;
  const hint =
    "Nothing was changed. Run the older orch until its tasks have settled, then try again.";
  return new OrchError(fault("data-older", message, hint, { index }));
}

function identityOf(stored: unknown): Identity {
  const { door, node, peers, ...kept } = identityShape.parse(stored);
  return {
    ...kept,
    node: nodeId(node),
    peers: peers.map((peer) => ({ ...peer, id: nodeId(peer.id) })),
    // All members need the same one, and the join secret is the only secret that they share.
    memberSecret: createHmac("sha256", kept.joinSecret).update("member secret").digest("base64url"),
    ...(door && { joinAddress: { ...door, id: nodeId(door.id) } }),
  };
}
