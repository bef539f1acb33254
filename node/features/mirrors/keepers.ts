import { setImmediate } from "node:timers/promises";
import { pause, pollUntil, within } from "../../../io/waits.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { MIRROR_PROGRAMS, type Program } from "../../../lib/programs.ts";
import type { DataHost } from "../../../runtime/data/work.ts";
import type { ContainerSpec } from "../../../runtime/engine.ts";
import { foldersOf } from "../../../runtime/mirror/folders.ts";
import { reserve } from "../../../runtime/mirror/image.ts";
import { MirrorKeeper } from "../../../runtime/mirror/keeper.ts";
import {
  awaitEndOfUsers,
  claimSet,
  endOtherSets,
  requireKernel,
} from "../../../runtime/mirror/machine.ts";
import { beginServing, noteCheckpoint, serveStream } from "../../../runtime/mirror/server.ts";
import { mayServe } from "../../../runtime/worker/mirror.ts";
import type { MirrorOrder } from "../../../state/data/mirror-orders.ts";
import type { DataReport } from "../../../state/data/records.ts";
import type { Call } from "../../network/peers/request.ts";
import { failureOf } from "../volumes/runner.ts";
import { provideServices, type ServiceParts } from "../volumes/transfer/services.ts";
import { type PeerParts, peerOf } from "./peer.ts";
import type { MirrorAnswer, MirrorAsked } from "./request.ts";
import { provideFolders } from "../../../runtime/mirror/task-data.ts";

/** A start waits this long for its mount. The worker then tries again. */
const MOUNT_MS = 20_000;
const POLL_MS = 10;
/** An owner that asks during an installation is told to ask again after this time. */
const PREPARE_MS = 1_000;
/** How often a mirror makes sure that it has the images and folders of the services. */
const SUPPLY_MS = 30_000;

export interface KeepersParts extends PeerParts, ServiceParts {
  readonly host: DataHost;
  readonly ensureProgram: (program: Program, signal: AbortSignal) => Promise<void>;
  readonly report: (report: DataReport) => void;
  readonly nodeName: () => string;
  readonly log: (line: string) => void;
}

/** The keepers of this node's mirror sets, and what the rest of the node asks of them. */
export class Keepers {
  readonly #parts: KeepersParts;
  readonly #keepers = new Map<string, MirrorKeeper>();
  /** By the id of a mirror's order. */
  readonly #supplying = new Map<string, AbortController>();
  #preparing: Promise<unknown> | null = null;
  #installing: Program | null = null;
  #sweeping: Promise<unknown> = Promise.resolve();
  #knowsOrders = false;
  #isClosed = false;

  constructor(parts: KeepersParts) {
    this.#parts = parts;
  }

  update(orders: readonly MirrorOrder[] | null): void {
    if (this.#isClosed) return;
    const wanted = new Map(orders?.map((order) => [order.operation, order]));
    const gone = [...this.#keepers].filter(([set]) => !wanted.has(set));
    const stops = gone.map(([set, keeper]) => this.#keepers.delete(set) && keeper.stop());
    for (const [set, order] of wanted) {
      const keeper = this.#keepers.get(set) ?? this.#keeperFor(order);
      this.#keepers.set(set, keeper);
      keeper.update(order);
    }
    this.#supply(orders?.filter(({ role }) => role === "mirror") ?? []);
    if (orders === null || (this.#knowsOrders && gone.length === 0)) return;
    this.#knowsOrders = true;
    const { host, log } = this.#parts;
    this.#sweeping = Promise.all([this.#sweeping, ...stops])
      .then(() => endOtherSets(host, (set) => this.#keepers.has(set), true))
      .catch((error: unknown) => log(`Cannot end a mirror set: ${messageOf(error)}`));
  }

  /** A write that a mount still holds would hang the machine's shutdown. */
  async close(hasLeft: boolean): Promise<void> {
    this.update(null);
    this.#isClosed = true;
    await endOtherSets(this.#parts.host, () => false, hasLeft);
  }

  #keeperFor(order: MirrorOrder): MirrorKeeper {
    const [{ host, report, nodeName, log }, set] = [this.#parts, order.operation];
    const parts = {
      folders: foldersOf(set),
      claim: () => claimSet(host, set),
      peerOf: peerOf.bind(null, this.#parts),
      prepare: async (signal: AbortSignal): Promise<void> => {
        await this.#prepare();
        await awaitEndOfUsers(host, set, signal);
      },
      report: ({ order: id, result, progress }: DataReport): void => {
        const cause = result?.failure ?? progress?.trouble;
        const failure = cause && failureOf(new OrchError(cause), nodeName());
        if (progress) report({ order: id, progress: { ...progress, trouble: failure } });
        if (!result) return;
        log(`Mirror set ${set}: ${result.mirror}. ${failure?.message ?? ""}`.trim());
        report({ order: id, result: { ...result, ...(failure && { failure }) } });
      },
    };
    return new MirrorKeeper(parts, order);
  }

  /** A mirror needs the owner's programs too, because it must take over without delay. */
  #prepare(): Promise<unknown> {
    const install = async (): Promise<void> => {
      await requireKernel();
      const { signal } = new AbortController();
      for (const program of MIRROR_PROGRAMS) {
        this.#installing = program;
        await this.#parts.ensureProgram(program, signal).finally(() => (this.#installing = null));
      }
    };
    return (this.#preparing ??= install().catch((error: unknown) => {
      this.#preparing = null;
      throw error;
    }));
  }

  #supply(orders: readonly MirrorOrder[]): void {
    for (const [id, ended] of this.#supplying)
      if (!orders.some((order) => order.id === id) && this.#supplying.delete(id)) ended.abort();
    const repeat = async ({ services }: MirrorOrder, signal: AbortSignal): Promise<void> => {
      while (!signal.aborted) {
        // A task that takes over fetches what is still missing, and reports why it cannot.
        await provideServices(this.#parts, services, signal).catch(() => undefined);
        await pause(SUPPLY_MS, signal, { ref: false });
      }
    };
    for (const order of orders.filter(({ id }) => !this.#supplying.has(id))) {
      const ended = new AbortController();
      this.#supplying.set(order.id, ended);
      void repeat(order, ended.signal);
    }
  }

  /** Answers the request `MIRROR`. Only the owner that this node's order names gets anything. */
  answer(asked: MirrorAsked, call: Call): Promise<MirrorAnswer> {
    return this.#answer(asked, call).catch((error: unknown) => {
      throw new OrchError(failureOf(error, this.#parts.nodeName()));
    });
  }

  async #answer({ set, epoch, call }: MirrorAsked, { from }: Call): Promise<MirrorAnswer> {
    const [keeper, folders] = [this.#keepers.get(set), foldersOf(set)];
    if (keeper === undefined || keeper.order.epoch < epoch) return { isEarly: true };
    if (keeper.order.owner !== from) throw notServed();
    if ((await within(this.#prepare(), PREPARE_MS)) === null) return { isEarly: true };
    return keeper.inTurn(async (seen, signal) => {
      if (call.kind === "begin" && seen.epoch < epoch) return { isEarly: true };
      if (call.kind === "begin" && mayServe(keeper.order, { caller: from, epoch }, seen))
        return { offer: await beginServing(folders, { ...call, epoch }, signal) };
      if (call.kind === "begin" || seen.servedEpoch !== epoch) throw notServed();
      if (call.kind === "checkpoint") await noteCheckpoint(folders, call.checkpoint, signal);
      if (call.kind === "reserve") await reserve(folders, call.bytes, signal);
      if (call.kind !== "connect") return {};
      const ticket = this.#parts.programSockets.expectSocket((socket) =>
        keeper.inTurn(async ({ servedEpoch }) => {
          if (servedEpoch === epoch) await serveStream(folders, call.stream, socket);
        }),
      );
      return { ticket };
    });
  }

  async check(container: ContainerSpec): Promise<void> {
    const { mirrored = [], slot } = container;
    for (const set of new Set(mirrored.map((each) => each.set))) {
      const isSettled = (): boolean => {
        const keeper = this.#keepers.get(set);
        if (keeper === undefined) return false;
        const { role, isMounted, wholeEpoch } = keeper.order;
        // The tasks of a lost mount are replaced, and their stop must not wait for the next one.
        const isLost = role !== "owner" || (!isMounted && wholeEpoch > 0);
        return keeper.isServing || isLost || keeper.failure !== null;
      };
      // The orders that came with the task are taken first.
      await setImmediate();
      await pollUntil(isSettled, MOUNT_MS, POLL_MS);
      const keeper = this.#keepers.get(set);
      if (keeper?.isServing === true) continue;
      const work = this.#installing === null ? "" : `the node installs ${this.#installing}`;
      const { message, hint } = keeper?.failure ?? { message: work, hint: "" };
      const text = `The mirrored data of ${slot} is not mounted here${message && `: ${message}`}`;
      // Data that has never been written can begin on another node.
      const isRefused = keeper?.failure && keeper.order.wholeEpoch === 0;
      throw new OrchError(fault(isRefused ? "engine-refused" : "conflict", text, hint));
    }
    await provideFolders(container);
  }
}

function notServed(): OrchError {
  const message = "The node has no order to be the mirror of the node that asks";
  return new OrchError(fault("forbidden", message, "`orch volume ls` shows the mirror."));
}
