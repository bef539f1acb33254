import type { Connection, Stream } from "@libp2p/interface";
import type { NodeId } from "../../../state/ids.ts";
import type { Counters } from "./counters.ts";
import { decodeJson, encodeJson } from "./fault-wire.ts";
import { BadFrameError, FrameStream, hangUp } from "./frame-stream.ts";
import type { Limits } from "./network-limits.ts";
import { RPC_FRAME } from "./protocols.ts";

export interface PeerStreamHandlers {
  /**
   * Called when the peer's hello has arrived. It identifies the peer's process, and says whether
   * the peer wants to stay connected.
   */
  readonly onHello: (peerStream: PeerStream) => void;
  /**
   * Called when the peer has accepted this stream. This happens only if the peer decides which
   * stream is used.
   */
  readonly onAccept: (peerStream: PeerStream) => void;
  readonly onData: (peerStream: PeerStream, payload: Uint8Array) => void;
  /** Called when the peer says that an older process runs with this node's key at `address`. */
  readonly onCopy: (peerStream: PeerStream, address: string) => void;
  readonly onClosed: (peerStream: PeerStream, reason: Error) => void;
}

export interface PeerStreamInit {
  readonly peer: NodeId;
  readonly stream: Stream;
  readonly connection: Connection;
  readonly dialledByUs: boolean;
  /**
   * Identifies this process. When a peer gets a second stream, it uses this value to tell whether
   * this node has restarted.
   */
  readonly incarnation: string;
  /** For how long this process has run. */
  readonly ageMs: number;
  readonly desired: boolean;
  readonly nowMs: number;
  readonly clock: () => number;
}

/** One stream to a peer, from the hellos to its end. */
export class PeerStream {
  readonly peer: NodeId;
  readonly connection: Connection;
  readonly dialledByUs: boolean;
  readonly openedAtMs: number;
  /** Resolves when the stream is in use, or when it has ended. */
  readonly settled: Promise<void>;
  /** Identifies the peer's process; empty before its hello. */
  incarnation = "";
  /** When the peer's process began, by this node's clock. */
  bornAtMs = 0;
  /** Whether the peer wants to stay connected. */
  wanted = true;
  accepted = false;
  heardAtMs: number;
  /** How many frames the peer has sent. */
  framesIn = 0;
  sentAtMs: number;
  readonly #frames: FrameStream;
  readonly #handlers: PeerStreamHandlers;
  readonly #limits: Limits;
  readonly #counters: Counters;
  readonly #clock: () => number;
  readonly #settle: () => void;

  constructor(
    init: PeerStreamInit,
    limits: Limits,
    counters: Counters,
    handlers: PeerStreamHandlers,
  ) {
    this.peer = init.peer;
    this.connection = init.connection;
    this.dialledByUs = init.dialledByUs;
    this.openedAtMs = init.nowMs;
    this.heardAtMs = init.nowMs;
    this.sentAtMs = init.nowMs;
    this.#handlers = handlers;
    this.#limits = limits;
    this.#counters = counters;
    this.#clock = init.clock;
    const settled = Promise.withResolvers<void>();
    this.settled = settled.promise;
    this.#settle = settled.resolve;
    this.#frames = new FrameStream(init.stream, limits.maxFrameBytes, {
      onFrame: (type, payload) => this.#onFrame(type, payload),
      onBytes: (count) => {
        this.heardAtMs = this.#clock();
        counters.bytesIn += count;
      },
      onClosed: (reason) => {
        if (reason instanceof BadFrameError) counters.badFrames++;
        this.#settle();
        handlers.onClosed(this, reason);
      },
    });
    this.#control(
      RPC_FRAME.hello,
      encodeJson({
        incarnation: init.incarnation,
        ageMs: Math.round(init.ageMs),
        wanted: init.desired,
      }),
    );
  }

  /**
   * Starts to use this stream. If this node decides which stream is used, `tellPeer` must be true.
   */
  take(tellPeer: boolean): void {
    this.accepted = true;
    if (tellPeer) this.#control(RPC_FRAME.accept, new Uint8Array());
    this.#settle();
  }

  /**
   * Sends a frame. Frames arrive in order, but may be lost. Returns false if the frame was dropped
   * here.
   */
  send(payload: Uint8Array): boolean {
    if (!this.#frames.offer(RPC_FRAME.data, payload, this.#limits.maxQueueBytes)) return false;
    this.sentAtMs = this.#clock();
    this.#counters.bytesOut += payload.byteLength;
    return true;
  }

  tellWanted(wanted: boolean): void {
    this.#control(RPC_FRAME.want, Uint8Array.of(wanted ? 1 : 0));
  }

  /** Asks the peer for a sign of life. */
  ask(): void {
    this.#control(RPC_FRAME.ask, new Uint8Array());
  }

  /** Tells the peer's process that it is a copy. `address`: where the older process runs. */
  refuseCopy(address: string): void {
    this.#control(RPC_FRAME.copy, encodeJson({ address }));
  }

  /** Sends a keepalive, unless other data was sent recently. */
  keepAlive(nowMs: number): void {
    if (this.#frames.queuedBytes > 0 || nowMs - this.sentAtMs < this.#limits.keepaliveMs) return;
    this.#control(RPC_FRAME.keepalive, new Uint8Array());
  }

  get idle(): boolean {
    return this.#frames.queuedBytes === 0;
  }

  /**
   * Ends only the stream. Its connection stays open, because it also carries the stream that is in
   * use.
   */
  abortStream(reason: Error): void {
    this.#frames.abort(reason);
  }

  abort(reason: Error): void {
    this.#frames.abort(reason);
    hangUp(this.connection, reason);
  }

  #control(type: number, payload: Uint8Array): void {
    // Ignore the limit of the queue, because these few bytes must not be dropped when a lot of data
    // is waiting.
    this.#frames.offer(type, payload, Number.MAX_SAFE_INTEGER);
    this.sentAtMs = this.#clock();
  }

  #onFrame(type: number, payload: Uint8Array): void {
    this.framesIn += 1;
    switch (type) {
      case RPC_FRAME.data:
        if (this.accepted) this.#handlers.onData(this, payload);
        return;
      case RPC_FRAME.keepalive:
        return;
      case RPC_FRAME.ask:
        this.#control(RPC_FRAME.keepalive, new Uint8Array());
        return;
      case RPC_FRAME.copy: {
        const address = decodeJson(payload)?.["address"];
        this.#handlers.onCopy(this, typeof address === "string" ? address : "");
        return;
      }
      case RPC_FRAME.want:
        this.wanted = payload[0] === 1;
        return;
      case RPC_FRAME.hello: {
        const hello = decodeJson(payload);
        const incarnation = hello?.["incarnation"];
        const ageMs = hello?.["ageMs"];
        if (
          typeof incarnation === "string" &&
          incarnation !== "" &&
          incarnation.length <= 64 &&
          this.incarnation === ""
        ) {
          this.incarnation = incarnation;
          this.bornAtMs = this.#clock() - (typeof ageMs === "number" ? ageMs : 0);
          this.wanted = hello?.["wanted"] === true;
          this.#handlers.onHello(this);
          return;
        }
        break;
      }
      case RPC_FRAME.accept:
        if (this.incarnation !== "" && !this.accepted) {
          this.#handlers.onAccept(this);
          return;
        }
        break;
    }
    this.abort(new BadFrameError(`an unexpected frame of type ${type}`));
  }
}
