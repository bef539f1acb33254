import type { SnapshotId } from "../../consensus/snapshot.ts";
import type { Prng } from "../../lib/prng.ts";
import type { NodeId } from "../../state/ids.ts";
import { restored, type SimSnapshot } from "./disk.ts";
import type { HostWorld } from "./host-world.ts";
import type { SimHost } from "./host.ts";

/**
 * The size of the pieces in which a snapshot is sent. It is small, so that a fetch can be
 * interrupted.
 */
const PIECE_BYTES = 700;
/**
 * How many pieces arrive at once after the faults have ended. A real transfer is a stream, which
 * does not wait for the network after each piece.
 */
const STREAMED_PIECES = 64;

export interface FetchContext {
  readonly world: HostWorld;
  readonly prng: Prng;
  /** Runs a function later, unless the process has ended by then. */
  readonly later: (delayMs: number, run: () => void) => void;
  readonly diskDelayMs: () => number;
}

/** Copies snapshots from other nodes to a host, one at a time. */
export class SnapshotFetch {
  readonly #host: SimHost;
  readonly #context: FetchContext;
  #isFetching = false;

  constructor(host: SimHost, context: FetchContext) {
    this.#host = host;
    this.#context = context;
  }

  /**
   * Copies a snapshot from the other node's disk piece by piece. After an interruption, the next
   * fetch continues with the first missing piece.
   */
  begin(from: NodeId, id: SnapshotId): void {
    if (this.#isFetching) return;
    this.#isFetching = true;
    const { world, prng, later, diskDelayMs } = this.#context;
    const { disk, id: self } = this.#host;
    const known = disk.find(id);
    if (known !== null) {
      later(1, () => this.#done(known));
      return;
    }
    const { network, options } = world;
    const step = (): void => {
      const found = world.hosts.get(from);
      const snapshot = found?.disk.find(id) ?? null;
      const isReachable =
        found?.isUp === true && !network.isCut(from, self) && !network.isCut(self, from);
      const breaks = world.faultsOn && prng.chance(options.lossPerMille / 4);
      if (snapshot === null || !isReachable || breaks) {
        this.#isFetching = false;
        return;
      }
      const held = disk.held(id) + (world.faultsOn ? 1 : STREAMED_PIECES);
      const pieces = Math.ceil(
        snapshot.chunks.reduce((sum, { length }) => sum + length, 0) / PIECE_BYTES,
      );
      if (held < pieces) {
        disk.hold(id, held);
        later(prng.between(options.delayMs.low, options.delayMs.high), step);
        return;
      }
      disk.keep(snapshot);
      const isSlow = options.fetchMs > 0 && world.faultsOn;
      const readMs = isSlow ? prng.below(options.fetchMs) : 0;
      later(diskDelayMs() + readMs, () => this.#done(snapshot));
    };
    later(options.delayMs.low, step);
  }

  #done(snapshot: SimSnapshot): void {
    this.#isFetching = false;
    this.#host.deliver({
      kind: "snapshot-fetched",
      meta: snapshot.meta,
      state: restored(snapshot),
    });
  }
}
