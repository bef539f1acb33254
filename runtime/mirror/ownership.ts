import { stat } from "node:fs/promises";
import { pause, within } from "../../io/waits.ts";
import { type Fault, fault, faultOf } from "../../lib/errors.ts";
import type { MirrorOrder } from "../../state/data/mirror-orders.ts";
import type { DataProgress, DataReport, DataResult } from "../../state/data/records.ts";
import type { MirrorObservation } from "../worker/mirror.ts";
import type { SetFolders } from "./folders.ts";
import { growIfDue } from "./growth.ts";
import { probe } from "./health.ts";
import {
  beginLink,
  catchUp,
  changedBytes,
  checkpoint,
  type MirrorPeer,
  observeLink,
  releaseLink,
} from "./link.ts";
import { killDaemon, mountPointOf } from "./mount.ts";
import { runProgram } from "../../io/programs.ts";

const PROBE_MS = 1_000;
/** A mirror that was away gets the changes of its absence, and of at most this time before it. */
const CHECKPOINT_MS = 60_000;
/** qemu tries to connect ever more rarely, at last every 16 seconds. */
const RELEASE_MS = 60_000;
/** Each one that has failed leaves a bitmap, which the mirror may have noted. */
const MAX_CHECKPOINTS = 16;
/** Many programs never flush their uploads or settings, and Linux would wait 30 seconds. */
const FLUSH_MS = 5_000;
const STARVED_MS = 30_000;
const NO_BYTES = { doneBytes: 0, totalBytes: null, leftMs: null } as const;

interface OwnershipParts {
  readonly folders: SetFolders;
  readonly peerOf: (order: MirrorOrder, signal: AbortSignal) => MirrorPeer;
  readonly order: () => MirrorOrder;
  readonly report: (report: DataReport) => void;
  /** Called when an observation may have changed. */
  readonly wake: () => void;
}

/** What this process does and knows about one link. */
interface LinkWork {
  readonly ended: AbortController;
  /** Null if an earlier process has begun the link, and this one has not used it yet. */
  running: Promise<unknown> | null;
  fault: Fault | null;
}

/** The owner's work beside its keeper's actions, which must never wait for a held write. */
export class Ownership {
  readonly #parts: OwnershipParts;
  #watching: AbortController | null = null;
  #link: LinkWork = newLinkWork();
  #mountFault: Fault | null = null;
  #progress: DataProgress = NO_BYTES;
  #growthFault: Fault | null = null;
  /** Set from the start of a probe until a flush has passed. */
  #isHolding = false;

  constructor(parts: OwnershipParts) {
    this.#parts = parts;
  }

  get hasFailed(): boolean {
    return this.#mountFault !== null;
  }

  get link(): MirrorObservation["link"] {
    const seen = observeLink(this.#parts.folders);
    if (seen === null) return null;
    const isAbandoned = !seen.isSynced && this.#link.running === null;
    const isBroken = seen.isCut || isAbandoned || this.#link.fault !== null;
    const state = isBroken ? "broken" : seen.isSynced ? "synced" : "catching-up";
    return { epoch: seen.epoch, state };
  }

  faultFor(event: DataResult["mirror"]): Fault | null {
    if (event === "mount-lost")
      return this.#mountFault ?? unreachable("Its machine has rebooted, or a program has ended");
    if (event !== "link-lost" || this.#parts.order().mirror?.isDismissed) return null;
    return this.#link.fault ?? unreachable("The connection to the mirror has ended");
  }

  /** Begins to probe and grow the mount, unless that is under way. */
  watch(): void {
    if (this.#watching !== null) return;
    const { signal } = (this.#watching = new AbortController());
    void this.#repeat(() => this.#probe(signal), PROBE_MS, signal);
    void this.#repeat(() => this.#grow(signal), PROBE_MS / 2, signal);
    const flush = ["--file-system", mountPointOf(this.#parts.folders)];
    void this.#repeat(() => runProgram("sync", flush, { signal }), FLUSH_MS, signal);
    void this.#repeat(() => this.#freeThreads(signal), STARVED_MS, signal);
    void this.#repeat(() => this.#checkpoint(), CHECKPOINT_MS, signal);
  }

  /** Forgets the mount and its link. */
  stop(): void {
    this.#watching?.abort();
    this.#link.ended.abort();
    [this.#watching, this.#mountFault, this.#link] = [null, null, newLinkWork()];
  }

  async catchUp(order: MirrorOrder): Promise<void> {
    const { folders, peerOf } = this.#parts;
    await beginLink(folders, order.epoch);
    const progress = (news: DataProgress): void => this.#tell(news);
    this.#onLink((signal) =>
      catchUp(folders, peerOf(order, signal), order.bytesPerSecond, { signal, progress }),
    );
  }

  async release(signal: AbortSignal): Promise<void> {
    const { ended, running } = this.#link;
    ended.abort();
    const limit = AbortSignal.any([signal, AbortSignal.timeout(RELEASE_MS)]);
    await releaseLink(this.#parts.folders, running ?? Promise.resolve(), limit);
    [this.#link, this.#progress] = [newLinkWork(), NO_BYTES];
  }

  /** A failure of the work breaks the link. */
  #onLink(work: (signal: AbortSignal) => Promise<unknown>): void {
    const link = this.#link;
    link.running = Promise.resolve(link.running)
      .then(() => work(link.ended.signal))
      .catch((error: unknown) => (link.fault ??= faultOf(error)))
      .finally(this.#parts.wake);
  }

  async #repeat(work: () => unknown, everyMs: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      await work();
      await pause(everyMs, signal, { ref: false });
    }
  }

  async #probe(signal: AbortSignal): Promise<void> {
    const [link, { folders, order, wake }] = [this.#link, this.#parts];
    const isLinked = this.#isLinked();
    this.#isHolding = true;
    const ailment = await probe(folders, signal, () => (this.#isHolding = false));
    if (ailment === null || signal.aborted) return;
    // The end of a slow mount helps only if a current mirror can take over.
    const mayHandOver = isLinked && this.#isLinked() && order().mirror?.isCurrent === true;
    if (ailment.of === "link" && isLinked) link.fault ??= ailment.fault;
    else if (ailment.of === "mount" || (ailment.of === "stall" && mayHandOver))
      this.#mountFault = ailment.fault;
    wake();
  }

  /**
   * The node's own `fsync` calls on held file systems can take all its threads for files. It could
   * then neither log nor release anything, so it makes the held writes fail.
   */
  async #freeThreads(signal: AbortSignal): Promise<void> {
    const isStarved = (await within(Promise.allSettled([stat("/")]), STARVED_MS)) === null;
    if (isStarved && !signal.aborted && this.#isHolding) killDaemon(this.#parts.folders);
  }

  /** Whether the link is that of the present order, and so not about to be released. */
  #isLinked(): boolean {
    return observeLink(this.#parts.folders)?.epoch === this.#parts.order().epoch;
  }

  async #grow(signal: AbortSignal): Promise<void> {
    const [{ folders, peerOf }, before] = [this.#parts, this.#growthFault];
    const onMirror = async (bytes: number): Promise<void> => {
      const order = this.#parts.order();
      if (order.mirror === null) return;
      await peerOf(order, AbortSignal.any([signal, this.#link.ended.signal])).reserve(bytes);
    };
    this.#growthFault = await growIfDue(folders, onMirror, signal).then(() => null, faultOf);
    if (!signal.aborted && (before ?? this.#growthFault) !== null) this.#tell(this.#progress);
  }

  #checkpoint(): void {
    const { folders, peerOf, order } = this.#parts;
    if (this.link?.state !== "synced" || !this.#isLinked()) return;
    const asked = order();
    this.#onLink(async (signal) => {
      const changes = await changedBytes(folders, signal);
      // A checkpoint that fails has spoiled nothing, and the mirror's node may only be restarting.
      if (changes.size < MAX_CHECKPOINTS && changes.values().some((bytes) => bytes > 0))
        await checkpoint(folders, peerOf(asked, signal), signal).catch(() => undefined);
    });
  }

  #tell(progress: DataProgress): void {
    this.#progress = progress;
    const trouble = this.#growthFault?.code === "too-large" && { trouble: this.#growthFault };
    this.#parts.report({ order: this.#parts.order().id, progress: { ...progress, ...trouble } });
  }
}

function newLinkWork(): LinkWork {
  return { ended: new AbortController(), running: null, fault: null };
}

function unreachable(message: string): Fault {
  return fault("unreachable", message, "Check both nodes, and the network between them.");
}
