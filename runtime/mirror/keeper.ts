import { existsSync } from "node:fs";
import { pause } from "../../io/waits.ts";
import { backoffMs } from "../../lib/backoff.ts";
import { type Fault, fault, faultOf } from "../../lib/errors.ts";
import type { MirrorOrder } from "../../state/data/mirror-orders.ts";
import type { DataReport, DataResult } from "../../state/data/records.ts";
import { type MirrorAction, type MirrorObservation, nextMirrorAction } from "../worker/mirror.ts";
import type { SetFolders } from "./folders.ts";
import { headroomBytes } from "./growth.ts";
import { deleteImage, formatImage, imageOf, readNote, setImageAside, writeNote } from "./image.ts";
import type { MirrorPeer } from "./link.ts";
import { closeMount, exposeMount, observeMount, openMount } from "./mount.ts";
import { Ownership } from "./ownership.ts";
import { diskErrorOf, fence, servedEpoch } from "./server.ts";
import { rm } from "node:fs/promises";
import { LOST_EPOCHS } from "../../state/data/mirror-sets.ts";

const POLL_MS = 500;
/** Each failure of an owner becomes an entry of the log, so it tries again ever more rarely. */
const RETRY_MS = { first: 250, longest: 30_000 } as const;

export interface KeeperParts {
  readonly folders: SetFolders;
  /** Throws OrchError if these folders are another node's. */
  readonly claim: () => Promise<void>;
  /** The mirror of this order. Its calls end when the signal aborts. */
  readonly peerOf: (order: MirrorOrder, signal: AbortSignal) => MirrorPeer;
  /** Resolves when the machine can mount the set. Throws OrchError if it never can. */
  readonly prepare: (signal: AbortSignal) => Promise<void>;
  readonly report: (report: DataReport) => void;
}

/** Carries out a node's order for one mirror set, one action at a time. */
export class MirrorKeeper {
  readonly #parts: KeeperParts;
  readonly #ownership: Ownership;
  readonly #ended = new AbortController();
  #order: MirrorOrder;
  #wake = new AbortController();
  #turn: Promise<unknown> = Promise.resolve();
  #failures = 0;
  #retryAtMs = 0;
  #reported: string | null = null;
  #isServing = false;
  #failure: Fault | null = null;

  constructor(parts: KeeperParts, order: MirrorOrder) {
    this.#parts = parts;
    this.#order = order;
    this.#ownership = new Ownership({
      ...parts,
      order: () => this.#order,
      wake: () => this.#wake.abort(),
    });
    void this.#run();
  }

  get order(): MirrorOrder {
    return this.#order;
  }

  /** Whether tasks can use the file system now. */
  get isServing(): boolean {
    return this.#isServing && this.#order.role === "owner" && this.#order.isMounted;
  }

  /** Why the last action has failed. Null once another one has succeeded. */
  get failure(): Fault | null {
    return this.#failure;
  }

  update(order: MirrorOrder): void {
    if (order.id === this.#order.id) return;
    [this.#order, this.#reported] = [order, null];
    this.#wake.abort();
  }

  /** Ends the keeper's work. The mount, the link and the servers go on without it. */
  stop(): Promise<unknown> {
    this.#ended.abort();
    this.#wake.abort();
    this.#ownership.stop();
    return this.#turn;
  }

  /** Runs `work` between two actions, with what the node observes then. */
  inTurn<Result>(
    work: (seen: MirrorObservation, signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const done = this.#turn.then(async () => work(await this.#observe(), this.#ended.signal));
    this.#turn = done.catch(() => undefined);
    return done;
  }

  async #observe(): Promise<MirrorObservation> {
    const { folders } = this.#parts;
    this.#ended.signal.throwIfAborted();
    await this.#parts.claim();
    const own = await observeMount(folders);
    const mount = own && { ...own, isWorking: own.isWorking && !this.#ownership.hasFailed };
    this.#isServing = mount?.isWorking === true && mount.isExposed;
    if (this.#isServing) this.#ownership.watch();
    const { epoch, isTorn = false } = await readNote(folders);
    return {
      epoch,
      isTorn,
      hasImage: existsSync(imageOf(folders)),
      servedEpoch: servedEpoch(folders),
      hasDiskError: diskErrorOf(folders) !== undefined,
      mount,
      link: this.#ownership.link,
    };
  }

  async #run(): Promise<void> {
    while (!this.#ended.signal.aborted) {
      const [order, wake] = [this.#order, (this.#wake = new AbortController())];
      const hasActed = await this.inTurn((seen) => this.#step(order, seen)).catch(
        (error: unknown) => this.#fail(order, faultOf(error)),
      );
      if (!hasActed) await pause(POLL_MS, wake.signal, { ref: false });
    }
  }

  /** Returns whether the next action may follow at once. */
  async #step(order: MirrorOrder, seen: MirrorObservation): Promise<boolean> {
    const action = nextMirrorAction(order, seen);
    if (action === "wait" || (action === "open" && performance.now() < this.#retryAtMs))
      return false;
    if (typeof action === "string") {
      await this.#perform(action, order, seen, this.#ended.signal);
      return true;
    }
    if (action.report === "image-lost") return this.#fail(order, lostImage(this.#parts.folders));
    if (action.report === "mounted") this.#failure = null;
    if (action.report === "current") this.#failures = 0;
    if (action.report === "deleted")
      await rm(this.#parts.folders.disk, { recursive: true, force: true });
    const failure = this.#ownership.faultFor(action.report);
    this.#report(order, { mirror: action.report, ...(failure && { failure }) });
    return false;
  }

  async #perform(
    action: Exclude<MirrorAction, object | "wait">,
    order: MirrorOrder,
    seen: MirrorObservation,
    signal: AbortSignal,
  ): Promise<void> {
    const { folders, prepare } = this.#parts;
    switch (action) {
      case "fence":
        return fence(folders);
      case "close":
        this.#isServing = false;
        this.#ownership.stop();
        return closeMount(folders, signal);
      case "note-epoch":
        // The recovered log may not know that this node was the owner, and has the newest writes.
        if (!mountsImage(order) && order.epoch > seen.epoch + LOST_EPOCHS && seen.hasImage)
          await setImageAside(folders, order.epoch);
        return writeNote(folders, { epoch: order.epoch });
      case "open":
        await prepare(signal);
        if (order.wholeEpoch === 0)
          await formatImage(folders, await headroomBytes(folders, 0), signal);
        return openMount(folders, order.epoch, signal);
      case "expose":
        return exposeMount(folders);
      case "release":
        return this.#ownership.release(signal);
      case "catch-up":
        return this.#ownership.catchUp(order);
      case "delete":
        return deleteImage(folders);
    }
  }

  /** The manager then gives the role to another node, or to this one again in a new epoch. */
  #fail(order: MirrorOrder, failure: Fault): false {
    if (this.#ended.signal.aborted || performance.now() < this.#retryAtMs) return false;
    this.#failure = failure;
    const waitMs = backoffMs(RETRY_MS.first, this.#failures++, RETRY_MS.longest);
    this.#retryAtMs = performance.now() + waitMs;
    if (order.role === "owner" || order.role === "mirror")
      this.#report(order, { mirror: "image-lost", failure });
    return false;
  }

  #report({ id }: MirrorOrder, result: DataResult): void {
    if (this.#reported !== id) this.#parts.report({ order: id, result });
    this.#reported = id;
  }
}

/** An owner formats a new image until the log has its first mount. */
function mountsImage({ role, wholeEpoch }: MirrorOrder): boolean {
  return role === "owner" && wholeEpoch > 0;
}

function lostImage(folders: SetFolders): Fault {
  const error = diskErrorOf(folders);
  const message =
    error === undefined
      ? `The image in ${folders.disk} is missing, or has gone back to an earlier time`
      : `The disk with the image has failed: ${error}`;
  return fault("data-unwritable", message, "Check that node's disk, and that it is mounted.");
}
