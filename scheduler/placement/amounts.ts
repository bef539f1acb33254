import type { ChangeReader } from "../../lib/change-log.ts";
import type { Resources } from "../../state/spec.ts";
import type { NodeDraft } from "./node-draft.ts";
import { busy, freeShare, room, weightOf } from "./score.ts";

/** The cells of a node's row. */
const FREE_CPU = 0;
const FREE_MEMORY = 1;
const CPU = 2;
const MEMORY = 3;
const WEIGHT_CPU = 4;
const WEIGHT_MEMORY = 5;
/** The cost without the shares of CPU, memory and disk. */
const COST = 6;
/** The share of the disk for a task that reserves none, as most do. */
const DISK_SHARE = 7;
const FREE_DISK = 8;
const DISK = 9;
const WIDTH = 10;

/** Replaces the free CPU of a node that is not plain, or has less disk than its tasks reserve. */
const NOT_PLAIN = -Infinity;

/** What one step of a term adds to a cost. All steps of the later terms together add less. */
const PER_ROOM = 0x1_0000_0000;
const PER_BUSY = PER_ROOM * 0x1_0000;

/** The terms `busy`, `room` and `tasks` as one number. Lower is better. */
export function costOf(draft: NodeDraft, ask: Resources): number {
  return busy(draft) * PER_BUSY - room(draft, ask) * PER_ROOM + draft.tasks;
}

/** What `Amounts.next` looks for. */
export interface Search {
  readonly ask: Resources;
  /** The nodes to look at. */
  readonly indexes: Int32Array;
  /** How many tasks of the service each node has. Null if none has any. */
  readonly live: Int32Array | null;
  /** The `costOf` below which a node is of interest: one for all nodes, or one for each. */
  limit: number | ((index: number) => number);
  /** Counts the nodes that were passed over for a lack of CPU, or else of memory or of disk. */
  readonly lacking: [cpu: number, memory: number, disk: number];
}

/** The amounts of all drafts in one piece, which is several times faster to read than they are. */
export class Amounts {
  readonly #drafts: readonly NodeDraft[];
  readonly #changes: ChangeReader<number>;
  readonly #cells: Float64Array;
  #seenChanges: number;

  constructor(drafts: readonly NodeDraft[], changes: ChangeReader<number>) {
    this.#drafts = drafts;
    this.#changes = changes;
    this.#cells = new Float64Array(drafts.length * WIDTH);
    this.#seenChanges = changes.count;
    for (const draft of drafts) this.#copy(draft);
  }

  /** Follows the changes of the drafts. */
  update(): void {
    for (const index of this.#changes.since(this.#seenChanges) ?? this.#drafts.keys())
      this.#copy(this.#drafts[index]);
    this.#seenChanges = this.#changes.count;
  }

  /**
   * Returns the first position in `indexes`, beginning at `from`, of a node that needs a close
   * look, or else their length. Passes over a plain node without a task of the service if it lacks
   * a resource, or if its cost is not below the limit.
   */
  next({ ask, indexes, live, limit, lacking }: Search, from: number): number {
    const cells = this.#cells;
    const { cpuMilli, memoryMib, diskMib } = ask;
    const { cpuMilli: cpuWeight, memoryMib: memoryWeight } = weightOf(ask);
    for (let at = from; at < indexes.length; at++) {
      const index = indexes[at] ?? 0;
      const row = index * WIDTH;
      const freeCpu = cells[row + FREE_CPU] ?? 0;
      if (freeCpu === NOT_PLAIN || (live !== null && live[index] !== 0)) return at;
      if (cpuMilli > freeCpu) lacking[0] += 1;
      else if (memoryMib > (cells[row + FREE_MEMORY] ?? 0)) lacking[1] += 1;
      else if (diskMib > 0 && diskMib > (cells[row + FREE_DISK] ?? 0)) lacking[2] += 1;
      else {
        const shares =
          freeShare(cells[row + CPU] ?? 0, (cells[row + WEIGHT_CPU] ?? 0) + cpuWeight) +
          freeShare(cells[row + MEMORY] ?? 0, (cells[row + WEIGHT_MEMORY] ?? 0) + memoryWeight) +
          (diskMib > 0 ? this.#diskShare(row, diskMib) : (cells[row + DISK_SHARE] ?? 0));
        const cost = (cells[row + COST] ?? 0) - shares * PER_ROOM;
        if (cost < (typeof limit === "number" ? limit : limit(index))) return at;
      }
    }
    return indexes.length;
  }

  #diskShare(row: number, askMib: number): number {
    const diskMib = this.#cells[row + DISK] ?? 0;
    return freeShare(diskMib, diskMib - (this.#cells[row + FREE_DISK] ?? 0) + askMib);
  }

  #copy(draft: NodeDraft | undefined): void {
    if (draft === undefined) return;
    const cells = this.#cells;
    const row = draft.index * WIDTH;
    cells[row + FREE_CPU] =
      draft.isPlain && draft.freeDiskMib >= 0 ? draft.freeCpuMilli : NOT_PLAIN;
    cells[row + FREE_MEMORY] = draft.freeMemoryMib;
    cells[row + FREE_DISK] = draft.freeDiskMib;
    cells[row + CPU] = draft.cpuMilli;
    cells[row + MEMORY] = draft.memoryMib;
    cells[row + DISK] = draft.diskMib;
    cells[row + WEIGHT_CPU] = draft.weightCpuMilli;
    cells[row + WEIGHT_MEMORY] = draft.weightMemoryMib;
    cells[row + DISK_SHARE] = this.#diskShare(row, 0);
    cells[row + COST] = busy(draft) * PER_BUSY + draft.load.points * PER_ROOM + draft.tasks;
  }
}
