import type { Disk } from "../../core/ports/disk.ts";
import type { Peers } from "../../network/peers/peers.ts";
import { serveSnapshot, SnapshotRequest } from "../../storage/snapshot-transfer.ts";

/** A snapshot holds the whole state, so only a node that holds the log may fetch one. */
const SNAPSHOT = { schema: SnapshotRequest } as const;

export function serveSnapshots(
  peers: Peers,
  disk: Pick<Disk, "findSnapshot" | "readSnapshot">,
): void {
  peers.bytes(SNAPSHOT, (asked) => serveSnapshot(disk, asked));
}
