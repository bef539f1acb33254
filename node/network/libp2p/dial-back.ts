import { performance } from "node:perf_hooks";
import { every } from "../../../runtime/pulse.ts";
import type { NodeId } from "../../../state/ids.ts";
import { dialLimitMs, type Limits } from "./network-limits.ts";
import type { PeerStream } from "./peer-stream.ts";

export interface DialBackInit {
  readonly limits: Limits;
  /** The stream that is in use with the peer; null if the peer is not connected. */
  readonly peerStreamWith: (peer: NodeId) => PeerStream | null;
  /** Opens one more connection to the peer. Rejects if the peer cannot be dialled. */
  readonly dial: (peer: NodeId, signal: AbortSignal) => Promise<void>;
  readonly onDialable: (peer: NodeId, dialable: boolean) => void;
}

interface Trial {
  readonly peerStream: PeerStream;
  failures: number;
  nextAtMs: number;
}

/**
 * Finds out which peers can be dialled. If a peer has dialled this node, this node dials the peer's
 * own addresses while the peer's stream is open. If that fails several times, the peer is probably
 * behind NAT or a firewall. This node still dials it now and then, because somebody may open the
 * port.
 */
export class DialBack {
  readonly #init: DialBackInit;
  #asked: ReadonlySet<NodeId> = new Set();
  readonly #undialable: Set<NodeId> = new Set();
  readonly #trials: Map<NodeId, Trial> = new Map();
  readonly #closing = new AbortController();
  readonly #stopTicks: () => void;

  constructor(init: DialBackInit) {
    this.#init = init;
    this.#stopTicks = every(init.limits.tickMs, () => this.#tick());
  }

  /** Sets the peers to test by dialling them back. */
  ask(peers: readonly NodeId[]): void {
    this.#asked = new Set(peers);
  }

  /** Forgets nodes that are no longer members. */
  membersChanged(isMember: (peer: NodeId) => boolean): void {
    for (const peer of this.#undialable) if (!isMember(peer)) this.#undialable.delete(peer);
  }

  close(): void {
    this.#stopTicks();
    this.#closing.abort();
  }

  #tick(): void {
    for (const peer of new Set([...this.#asked, ...this.#undialable])) {
      const trial = this.#trialOf(peer);
      if (trial === null || performance.now() < trial.nextAtMs) continue;
      trial.nextAtMs = Number.POSITIVE_INFINITY;
      if (trial.peerStream.dialledByUs) this.#tell(peer, true);
      else void this.#try(peer, trial);
    }
    for (const peer of this.#trials.keys()) {
      if (this.#init.peerStreamWith(peer) === null) this.#trials.delete(peer);
    }
  }

  /**
   * The attempts to dial back a connected peer. Null if the peer is not connected, because a failed
   * dial would then prove nothing.
   */
  #trialOf(peer: NodeId): Trial | null {
    const peerStream = this.#init.peerStreamWith(peer);
    if (peerStream === null) return null;
    const known = this.#trials.get(peer);
    if (known?.peerStream === peerStream) return known;
    const trial = { peerStream, failures: 0, nextAtMs: performance.now() };
    this.#trials.set(peer, trial);
    return trial;
  }

  async #try(peer: NodeId, trial: Trial): Promise<void> {
    const { limits, dial, peerStreamWith } = this.#init;
    let dialable = true;
    try {
      // A peer that is only busy must not count as undialable, because it would lose its vote.
      const late = AbortSignal.timeout(dialLimitMs(limits, trial.failures));
      await dial(peer, AbortSignal.any([late, this.#closing.signal]));
    } catch {
      dialable = false;
    }
    // If the peer's stream has ended meanwhile, the result proves nothing.
    if (this.#closing.signal.aborted || peerStreamWith(peer) !== trial.peerStream) return;
    if (dialable) {
      this.#tell(peer, true);
      return;
    }
    trial.failures += 1;
    const isUndialable = trial.failures >= limits.dialBackTries;
    if (isUndialable) this.#tell(peer, false);
    const waitMs = isUndialable ? limits.dialBackLastMs : limits.dialBackFirstMs;
    trial.nextAtMs = performance.now() + waitMs;
  }

  #tell(peer: NodeId, dialable: boolean): void {
    if (dialable !== this.#undialable.has(peer)) return;
    if (dialable) this.#undialable.delete(peer);
    else this.#undialable.add(peer);
    this.#init.onDialable(peer, dialable);
  }
}
