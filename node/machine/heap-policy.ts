/* Decides when a node gives memory back to the system. See decision 0093. */

/** A node is busy if its event loop works for more than this share of the time between looks. */
const BUSY_SHARE = 0.3;
/** So many calm looks in a row end a burst. Work that follows a collection is slower at first. */
const CALM_LOOKS = 15;
/** A collection is worth its time if the process has grown by this factor since the last one. */
const GROWTH = 1.05;
/** The first collection finds garbage, the second unused code, and the third closes the gaps. */
const COLLECTIONS = 3;

export type HeapStep = "wait" | "collect";

export class HeapPolicy {
  #calmLooks = 0;
  #collections = 0;
  /** The smallest size since the last collection. */
  #floorBytes = 0;

  /** `busyShare` is for the time since the last look. */
  look(busyShare: number, residentBytes: number): HeapStep {
    this.#calmLooks = busyShare > BUSY_SHARE ? 0 : this.#calmLooks + 1;
    if (this.#calmLooks < CALM_LOOKS) return "wait";
    this.#floorBytes = Math.min(this.#floorBytes, residentBytes);
    if (residentBytes > GROWTH * this.#floorBytes) this.#collections = COLLECTIONS;
    if (this.#collections === 0) return "wait";
    this.#collections -= 1;
    this.#floorBytes = Infinity;
    return "collect";
  }
}
