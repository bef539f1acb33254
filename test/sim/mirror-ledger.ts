import type { NodeId } from "../../state/ids.ts";
import { Violation } from "./violation.ts";

/** The content of a volume: its last write, and all before it. */
export interface Write {
  readonly before: Write | null;
  /** A user who chooses earlier data begins a higher branch. */
  readonly branch: number;
}

/** A file system at one moment. The key of live data is `liveKey`. */
export type Files = ReadonlyMap<string, Write>;

/** What a disk has of one mirror set. */
export interface Image {
  readonly notedEpoch: number;
  /** `torn` while it catches up, because blocks arrive in any order. Null without an image. */
  readonly files: Files | "torn" | null;
}

/** Where a write was confirmed. A later mount has a higher `turn`. */
export interface Origin {
  readonly node: NodeId;
  readonly set?: string;
  readonly turn: number;
}

export function liveKey(place: string): string {
  return `live ${place}`;
}

function covers(write: Write | undefined, wanted: Write): boolean {
  if (write?.branch !== wanted.branch) return write !== undefined && write.branch > wanted.branch;
  for (let at: Write | null = write; at !== null; at = at.before) if (at === wanted) return true;
  return false;
}

/** Remembers what the clients of the mirrored job were told, and judges by that alone. */
export class MirrorLedger {
  /** How many writes of tasks were confirmed, by the target of their mount. */
  readonly counts: Map<string, number> = new Map();
  readonly #heads: Map<string, Origin & { readonly write: Write }> = new Map();
  /** The last confirmed write of each branch of each key. */
  readonly #tips: Map<string, Write> = new Map();
  #turns = 0;

  nextTurn(): number {
    return ++this.#turns;
  }

  confirm(key: string, write: Write, origin: Origin): void {
    const head = this.#heads.get(key);
    const branch = `${key} ${write.branch}`;
    if (head === undefined || covers(write, head.write)) {
      this.#tips.set(branch, write);
      return void this.#heads.set(key, { ...origin, write });
    }
    // The answer is late, and the next owner has got the write. A restore may have followed.
    if (covers(this.#tips.get(branch), write)) return;
    if (origin.set !== undefined && origin.set === head.set && origin.turn < head.turn)
      throw new Violation("one node confirms", `${origin.node} confirms after ${head.node}`);
    const text = `${key} on ${origin.node} lacks a write that ${head.node} has confirmed`;
    throw new Violation("no confirmed write is lost", text);
  }

  /** Whether a user has chosen other data since the branch of this write began. */
  isReplaced(key: string, { branch }: Write): boolean {
    return branch < (this.#heads.get(key)?.write.branch ?? 0);
  }

  /** Called when the user forgets or deletes the data. */
  giveUp(isMeant: (key: string) => boolean): void {
    for (const key of this.#heads.keys().filter(isMeant)) this.#heads.delete(key);
  }

  /** Whether the image has every write that was confirmed in the set, and is still wanted there. */
  isWhole(set: string, image: Image | undefined): boolean {
    const files = image?.files ?? "torn";
    return this.#heads
      .entries()
      .every(
        ([key, head]) =>
          head.set !== set || (files !== "torn" && covers(files.get(key), head.write)),
      );
  }
}
