import type { NodeId } from "../../../state/ids.ts";
import type { Limits } from "./network-limits.ts";
import type { PeerStream } from "./peer-stream.ts";

/** A stream that waits until it is clear whether the peer's earlier process still runs. */
interface Rival {
  readonly stream: PeerStream;
  readonly use: () => void;
  readonly timer: NodeJS.Timeout;
}

/**
 * Recognises two processes that run with the key of the same node, because a machine or its data
 * folder was copied. Only the process that has run for longer may stay connected.
 */
export class Rivals {
  readonly #limits: Limits;
  readonly #waiting = new Map<NodeId, Rival>();

  constructor(limits: Limits) {
    this.#limits = limits;
  }

  /**
   * Checks whether the peer's `current` process is alive, because `newcomer` is a stream from
   * another process. Calls `use` if the current process is gone, times out, or is the younger of
   * the two. Otherwise tells the newcomer that it is a copy of the node at `address`.
   */
  compare(current: PeerStream, newcomer: PeerStream, address: string, use: () => void): void {
    const { peer } = newcomer;
    clearTimeout(this.#waiting.get(peer)?.timer);
    const { framesIn } = current;
    current.ask();
    const timer = setTimeout(() => {
      this.#waiting.delete(peer);
      const isOlder = newcomer.bornAtMs < current.bornAtMs;
      if (current.framesIn === framesIn || isOlder) use();
      else newcomer.refuseCopy(address);
    }, this.#limits.rivalMs);
    this.#waiting.set(peer, { stream: newcomer, use, timer });
  }

  /** Called when a stream has ended. If it was the current one, its rival takes its place. */
  ended(stream: PeerStream, wasCurrent: boolean): void {
    const rival = this.#waiting.get(stream.peer);
    if (rival === undefined || (!wasCurrent && rival.stream !== stream)) return;
    clearTimeout(rival.timer);
    this.#waiting.delete(stream.peer);
    if (wasCurrent) rival.use();
  }

  close(): void {
    for (const { timer } of this.#waiting.values()) clearTimeout(timer);
    this.#waiting.clear();
  }
}
