import { fault } from "../../lib/errors.ts";
import type { Prng } from "../../lib/prng.ts";
import {
  mayServe,
  type MirrorAction,
  type MirrorObservation,
  nextMirrorAction,
} from "../../runtime/worker/mirror.ts";
import type { MirrorOrder } from "../../state/data/mirror-orders.ts";
import type { DataResult } from "../../state/data/records.ts";
import type { NodeId } from "../../state/ids.ts";
import type { SimHost } from "./host.ts";
import type { Files, Image, MirrorLedger, Origin } from "./mirror-ledger.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

export const STEP_MS = 50;
/** The times of runtime/mirror/health.ts, machine.ts and keeper.ts. */
const STALL_MS = { link: 3_000, disk: 8_000 } as const;
const USERS_MS = 120_000;
const RETRY_MS = { first: 250, longest: 30_000 } as const;
/** A call to a mirror that cannot be reached fails after this time. */
const ASK_MS = 5_000;
const NO_IMAGE: Image = { notedEpoch: 0, files: null };

/** What a keeper needs from its machine. */
export interface KeeperHost {
  readonly host: SimHost;
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly ledger: MirrorLedger;
  /** By the id of the set. */
  readonly images: Map<string, Image>;
  readonly disk: "works" | "stalls" | "fails";
  readonly isFrozen: boolean;
  /** Whether the node's process is there, and gets time. */
  readonly isActing: boolean;
  keeperOn(node: NodeId, set: string): SimKeeper | undefined;
  hasUsers(set: string): boolean;
  /** Call this before an image is overwritten or deleted. */
  discard(set: string): void;
  tidy(set: string): void;
}

export interface Mount {
  readonly epoch: number;
  readonly origin: Origin;
  /** With the writes that are only in memory. */
  files: Files;
  isWorking: boolean;
  isExposed: boolean;
  /** Those who wait for the next flush. A mount that ends answers none of them. */
  readonly waiting: (() => void)[];
  flush: Flush | null;
  link: Link | null;
}

interface Flush {
  readonly files: Files;
  readonly waiting: readonly (() => void)[];
  isLocal: boolean;
  /** The link whose mirror has answered it. */
  answeredOn: Link | null;
}

interface Link {
  readonly epoch: number;
  readonly peer: SimKeeper | undefined;
  /** Writes wait for the mirror from `changes` on. */
  phase: "begin" | "seed" | "changes" | "synced";
  server: Server | null;
  isCut: boolean;
  leftMs: number;
}

interface Server {
  readonly epoch: number;
  isRunning: boolean;
  hasDiskError: boolean;
}

/** What ends with the node's process. */
class Process {
  order: MirrorOrder | null = null;
  reported = "";
  action: { readonly end: () => boolean; leftMs: number } | null = null;
  failures = 0;
  retryAtMs = 0;
  stalledMs = 0;
  begunLink: Link | null = null;
  failedLink: Link | null = null;
  failedMount: Mount | null = null;
}

/**
 * One mirror set on one machine. It stands for runtime/mirror/, and so does what the production
 * code decides. The mount, the link and the server outlast the node's process, but not a reboot.
 */
export class SimKeeper {
  mount: Mount | null = null;
  server: Server | null = null;
  #process = new Process();
  readonly #set: string;
  readonly #on: KeeperHost;

  constructor(set: string, on: KeeperHost) {
    [this.#set, this.#on] = [set, on];
  }

  get order(): MirrorOrder | null {
    return this.#process.order;
  }

  /** The mount, if tasks and orders can use it. */
  get served(): Mount | null {
    return this.mount?.isWorking === true && this.mount.isExposed ? this.mount : null;
  }

  /** Whether the node knows of no trouble with its present order. */
  get isQuiet(): boolean {
    const { order, action } = this.#process;
    return order !== null && action === null && nextMirrorAction(order, this.#observe()) === "wait";
  }

  update(order: MirrorOrder | null): void {
    this.#process.order = order;
    if (order !== null) return;
    this.endProcess();
    this.endPrograms();
  }

  endProcess(): void {
    this.#process = new Process();
  }

  endPrograms(): void {
    this.#fence();
    this.#close();
  }

  step(): void {
    if (this.#on.isFrozen) return;
    if (this.mount?.isWorking) this.#carry(this.mount);
    const { order } = this.#process;
    if (order === null || !this.#on.isActing) return;
    if (this.mount?.link) this.#catchUp(this.mount.link);
    this.#probe(order);
    this.#act(order);
  }

  get #image(): Image {
    return this.#on.images.get(this.#set) ?? NO_IMAGE;
  }

  #store(changes: Partial<Image>): void {
    this.#on.images.set(this.#set, { ...this.#image, ...changes });
  }

  #observe(): MirrorObservation {
    const [{ mount, server }, { begunLink, failedLink, failedMount }] = [this, this.#process];
    const link = mount?.link ?? null;
    const isSynced = link?.phase === "synced";
    const isBroken =
      link?.isCut === true || link === failedLink || (!isSynced && link !== begunLink);
    return {
      epoch: this.#image.notedEpoch,
      hasImage: this.#image.files !== null,
      isTorn: this.#image.files === "torn",
      servedEpoch: server?.epoch ?? null,
      hasDiskError: server?.hasDiskError === true,
      mount: mount && { ...mount, isWorking: mount.isWorking && mount !== failedMount },
      link: link && {
        epoch: link.epoch,
        state: isBroken ? "broken" : isSynced ? "synced" : "catching-up",
      },
    };
  }

  /** Moves a flush one step on. Either disk may get it first. */
  #carry(mount: Mount): void {
    const [{ prng, disk }, { link, files }] = [this.#on, mount];
    mount.flush ??= { files, waiting: mount.waiting.splice(0), isLocal: false, answeredOn: null };
    const { flush } = mount;
    if (disk === "fails") mount.isWorking = false;
    if (disk === "works" && !flush.isLocal && prng.chance(600)) {
      this.#store({ files: flush.files });
      flush.isLocal = true;
    }
    if (link?.phase === "changes" || link?.phase === "synced") {
      if (flush.answeredOn !== link && prng.chance(600) && this.#reaches(link)) {
        if (link.phase === "synced" && link.peer) link.peer.#store({ files: flush.files });
        flush.answeredOn = link;
      }
      if (flush.answeredOn !== link) return;
    }
    if (!flush.isLocal || !mount.isWorking) return;
    [mount.flush, this.#process.stalledMs] = [null, 0];
    for (const answer of flush.waiting) answer();
  }

  #isApart(peer: SimKeeper): boolean {
    const [{ network }, a, b] = [this.#on.world, this.#on.host.id, peer.#on.host.id];
    return network.isCut(a, b) || network.isCut(b, a) || peer.#on.isFrozen;
  }

  /** Whether a write gets to the mirror's disk now. A stream that has ended never returns. */
  #reaches(link: Link): boolean {
    const { peer, server } = link;
    if (link.isCut || peer === undefined || server === null || this.#isApart(peer)) return false;
    // A machine without power sends no reset.
    if (!server.isRunning) link.isCut = peer.#on.host.isUp || peer.server === server;
    else if (peer.#on.disk === "fails") server.hasDiskError = true;
    return server.isRunning && !server.hasDiskError && peer.#on.disk === "works";
  }

  #catchUp(link: Link): void {
    const [{ prng }, { peer, phase }, process] = [this.#on, link, this.#process];
    if (phase === "synced" || link !== process.begunLink || link === process.failedLink) return;
    if (phase === "begin") return this.#begin(link);
    if (phase === "seed" && link.server?.hasDiskError) process.failedLink = link;
    if (peer === undefined || !this.#reaches(link) || this.#on.disk !== "works") return;
    if ((link.leftMs -= STEP_MS) > 0) return;
    [link.phase, link.leftMs] = [phase === "seed" ? "changes" : "synced", prng.between(1, 1_500)];
    if (phase === "seed" || this.mount === null) return;
    // The last checkpoint flushes what is on its way.
    const { flush } = this.mount;
    peer.#store({ files: flush?.answeredOn === link ? flush.files : this.#image.files });
  }

  /** The call `begin`, with its answer from node/features/mirrors/keepers.ts. */
  #begin(link: Link): void {
    const [{ peer, epoch }, { host, prng }] = [link, this.#on];
    if (peer === undefined || this.#isApart(peer) || !peer.#on.isActing) {
      if ((link.leftMs -= STEP_MS) <= 0) this.#process.failedLink = link;
      return;
    }
    const [{ order, action }, seen] = [peer.#process, peer.#observe()];
    if (order === null || order.epoch < epoch || action !== null || seen.epoch < epoch) return;
    if (peer.#on.disk === "stalls") return;
    const isServed = mayServe(order, { caller: host.id, epoch }, seen) && peer.server === null;
    if (!isServed || peer.#on.disk === "fails") return void (this.#process.failedLink = link);
    peer.#on.discard(this.#set);
    peer.#store({ files: "torn" });
    link.server = peer.server = { epoch, isRunning: true, hasDiskError: false };
    [link.phase, link.leftMs] = ["seed", prng.between(1, prng.chance(200) ? 10_000 : 1_500)];
  }

  #probe({ epoch, mirror }: MirrorOrder): void {
    const [mount, process] = [this.served, this.#process];
    if (mount === null || mount.flush === null) return;
    process.stalledMs += STEP_MS;
    if (mount.link?.epoch !== epoch) return void (process.stalledMs = 0);
    if (this.#on.disk !== "stalls") {
      if (process.stalledMs >= STALL_MS.link) process.failedLink = mount.link;
    } else if (process.stalledMs >= STALL_MS.disk && mirror?.isCurrent) process.failedMount = mount;
  }

  /** An action goes on with the order for which it was chosen. */
  #act(order: MirrorOrder): void {
    const [process, { prng, world, host }] = [this.#process, this.#on];
    if (process.action !== null) {
      if ((process.action.leftMs -= STEP_MS) <= 0 && process.action.end()) process.action = null;
      return;
    }
    const action = nextMirrorAction(order, this.#observe());
    if (action === "wait" || (action === "open" && world.queue.nowMs < process.retryAtMs)) return;
    if (typeof action !== "string") {
      if (action.report === "current") process.failures = 0;
      if (action.report === "deleted") this.#on.tidy(this.#set);
      return action.report === "image-lost"
        ? this.#fail(order)
        : this.#report(order, action.report);
    }
    world.say(`${host.id} begins ${action} for ${order.id}`);
    const limitMs = world.queue.nowMs + USERS_MS;
    const end = (): boolean => {
      const needsDisk = action === "note-epoch" || action === "open" || action === "delete";
      const isInUse = action === "open" && this.#on.hasUsers(this.#set);
      if ((needsDisk && this.#on.disk === "stalls") || (isInUse && world.queue.nowMs < limitMs))
        return false;
      if (isInUse || (needsDisk && this.#on.disk === "fails")) this.#fail(order);
      else this.#perform(action, order);
      return true;
    };
    process.action = { end, leftMs: prng.below(prng.chance(50) ? 3_000 : 100) };
  }

  #perform(action: Exclude<MirrorAction, object | "wait">, order: MirrorOrder): void {
    const [{ mount }, { epoch, mirror }] = [this, order];
    if (action === "fence") this.#fence();
    else if (action === "close") this.#close();
    else if (action === "note-epoch") this.#store({ notedEpoch: epoch });
    else if (action === "open") this.#open(order);
    else if (action === "delete") {
      this.#on.discard(this.#set);
      this.#store({ files: null });
    } else if (mount === null) return;
    else if (action === "expose") mount.isExposed = true;
    else if (action === "release") [mount.link, this.#process.stalledMs] = [null, 0];
    else {
      const peer = mirror === null ? undefined : this.#on.keeperOn(mirror.node, this.#set);
      mount.link = { epoch, peer, phase: "begin", server: null, isCut: false, leftMs: ASK_MS };
      this.#process.begunLink = mount.link;
    }
  }

  #fence(): void {
    if (this.server !== null) this.server.isRunning = false;
    this.server = null;
  }

  #close(): void {
    if (this.mount !== null) this.mount.isWorking = false;
    this.mount = null;
  }

  #open(order: MirrorOrder): void {
    const { host, ledger } = this.#on;
    if (order.wholeEpoch === 0) {
      this.#on.discard(this.#set);
      this.#store({ files: new Map() });
    }
    const { files } = this.#image;
    if (files === null) return this.#fail(order);
    if (files === "torn")
      throw new Violation(
        "only a whole image serves",
        `${host.id} mounts one that was catching up`,
      );
    const origin = { node: host.id, set: this.#set, turn: ledger.nextTurn() };
    const idle = { isExposed: false, waiting: [], flush: null, link: null };
    this.mount = { epoch: order.epoch, origin, files, isWorking: true, ...idle };
  }

  #fail(order: MirrorOrder): void {
    const [process, { nowMs }] = [this.#process, this.#on.world.queue];
    if (nowMs < process.retryAtMs) return;
    process.retryAtMs =
      nowMs + Math.min(RETRY_MS.first * 2 ** process.failures++, RETRY_MS.longest);
    if (order.role === "owner" || order.role === "mirror") this.#report(order, "image-lost");
  }

  #report({ id }: MirrorOrder, mirror: NonNullable<DataResult["mirror"]>): void {
    if (this.#process.reported === id) return;
    this.#process.reported = id;
    const { host, world } = this.#on;
    const failure = mirror.endsWith("lost") && { failure: fault("unreachable", mirror, "") };
    world.say(`${host.id} reports ${mirror} for ${id}`);
    host.deliver({ kind: "data-report", report: { order: id, result: { mirror, ...failure } } });
  }
}
