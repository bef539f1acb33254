import type { ClusterState } from "../../../state/cluster.ts";
import { keyOf } from "../../../state/data/records.ts";
import { type Watch, watchOf } from "../../../state/data/watches.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { jobOfVolume, nodeOfVolume } from "../../../state/indexes.ts";
import type { Job } from "../../../state/jobs/job.ts";
import type { VolumeRecord } from "../../../state/tasks/volume.ts";
import type { AssignmentUpdate } from "../message.ts";

/* A node has a watch for each of its volumes, so it gets only those that have changed. */

/** Yields each record whose watch may have changed since the last call, with its node. */
export function* changedWatches({
  volumes,
  jobs,
}: ClusterState): Iterable<readonly [NodeId, string]> {
  for (const term of volumes.takeChanged(placeOfRecord)) {
    const gap = term.indexOf(" ");
    yield [nodeId(term.slice(0, gap)), term.slice(gap + 1)];
  }
  for (const record of volumes.where(jobOfVolume, ...jobs.takeChanged(nameOfJob)))
    yield [record.node, keyOf(record)];
}

function placeOfRecord(record: VolumeRecord): readonly string[] {
  return [`${record.node} ${keyOf(record)}`];
}

function nameOfJob({ name }: Job): readonly string[] {
  return [name];
}

/** The watches that one session has sent. */
export class SentWatches {
  /** The ids, by the keys of their records. */
  readonly #sent: Map<string, string> = new Map();
  /** Null until the node has got all. */
  #changed: Set<string> | null = null;

  touch(key: string): void {
    this.#changed?.add(key);
  }

  /** Returns what the node does not have yet, and counts it as sent. Null if there is nothing. */
  take(node: NodeId, state: ClusterState): NonNullable<AssignmentUpdate["watches"]> | null {
    const keys = this.#changed ?? state.volumes.where(nodeOfVolume, node).map(keyOf);
    this.#changed = new Set();
    const [upsert, remove]: [Watch[], string[]] = [[], []];
    for (const key of keys) {
      const [record, before] = [state.volumes.get(key), this.#sent.get(key)];
      const watch = record?.node === node ? watchOf(state, record) : null;
      if (watch?.id === before) continue;
      if (before !== undefined) remove.push(before);
      if (watch === null) this.#sent.delete(key);
      else {
        this.#sent.set(key, watch.id);
        upsert.push(watch);
      }
    }
    return upsert.length + remove.length === 0 ? null : { upsert, remove };
  }
}
