import { type Fault, fault } from "../../lib/errors.ts";
import type { Prng } from "../../lib/prng.ts";
import type { ContainerSpec } from "../../runtime/engine.ts";
import { setOfTarget } from "../../runtime/worker/mirrored-mounts.ts";
import { setsOfParts } from "../../state/data/mirror-sets.ts";
import type { DataOrder, DataResult, Part } from "../../state/data/records.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import { placeOf } from "./data-content.ts";
import type { SimHost } from "./host.ts";
import { type KeeperHost, type Mount, SimKeeper } from "./mirror-keeper.ts";
import { type Files, type Image, liveKey, type MirrorLedger, type Write } from "./mirror-ledger.ts";
import { carryOut, type OrderHost } from "./mirror-orders.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

export const SHOP = "mirrored";
/** A blocked order fails after this many tries, unless its kind requires endless retries. */
const MAX_TRIES = 60;

/** What the machines of one run have in common. */
export interface MirrorWorld {
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly ledger: MirrorLedger;
  readonly machines: ReadonlyMap<NodeId, MirrorMachine>;
  /** Whether the cluster has given the task up together with its node. */
  readonly isLost: (task: TaskId) => boolean;
}

interface Use {
  readonly target: string;
  readonly place: string;
  readonly set: string | undefined;
}

function usesOf(spec: ContainerSpec): readonly Use[] {
  return spec.volumes.map((mount) => ({
    target: mount.target,
    place: mount.kind === "named" ? `${SHOP}_${mount.name}` : `${spec.slot} ${spec.volumesSinceMs}`,
    set: setOfTarget(spec, mount.kind === "named" ? mount.target : null),
  }));
}

/** A machine with the images of mirror sets, the usual places of data, and tasks that write. */
export class MirrorMachine implements KeeperHost, OrderHost {
  readonly id: NodeId;
  readonly host: SimHost;
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly ledger: MirrorLedger;
  readonly keepers: Map<string, SimKeeper> = new Map();
  images: Map<string, Image> = new Map();
  /** The true disk, while the machine has an older one or none in its place. */
  hidden: Map<string, Image> | null = null;
  disk: KeeperHost["disk"] = "works";
  isFrozen = false;
  orders: readonly DataOrder[] = [];
  readonly #usual: Map<string, Write> = new Map();
  /** A container keeps the mounts with which it has started. */
  readonly #bound: Map<TaskId, ReadonlyMap<string, Mount>> = new Map();
  readonly #machines: MirrorWorld["machines"];
  readonly #isLost: MirrorWorld["isLost"];
  #life: number;
  #powerLosses: number;
  #toldVolumes = "";

  constructor(host: SimHost, { world, prng, ledger, machines, isLost }: MirrorWorld) {
    this.#isLost = isLost;
    [this.id, this.host, this.world, this.prng] = [host.id, host, world, prng];
    [this.ledger, this.#machines] = [ledger, machines];
    [this.#life, this.#powerLosses] = [host.life, host.powerLosses];
    host.takeOrders = (orders) => this.#take(orders);
    host.checkData = (container) => this.#check(container);
  }

  get isActing(): boolean {
    return this.host.isUp && !this.host.isPaused && !this.isFrozen;
  }

  keeperOn(node: NodeId, set: string): SimKeeper | undefined {
    return this.#machines.get(node)?.keeperOf(set);
  }

  keeperOf(set: string): SimKeeper {
    const keeper = this.keepers.get(set) ?? new SimKeeper(set, this);
    this.keepers.set(set, keeper);
    return keeper;
  }

  hasUsers(set: string): boolean {
    return this.#running().some((spec) => usesOf(spec).some((use) => use.set === set));
  }

  isInUse(part: Part): boolean {
    const isSame = ({ place, set }: Use): boolean =>
      place === placeOf(part) && set === part.mirrorSet;
    return this.#running().some((spec) => usesOf(spec).some(isSame));
  }

  discard(set: string): void {
    const isElsewhere = this.#machines
      .values()
      .flatMap((each) => [each === this ? null : each.images, each.hidden])
      .some((images) => this.ledger.isWhole(set, images?.get(set)));
    if (!isElsewhere)
      throw new Violation("the last whole image stays", `${this.id} gives up its image of ${set}`);
  }

  /** The user deletes an image that orch could not, because its disk was not mounted. */
  tidy(set: string): void {
    for (const images of [this.images, this.hidden]) images?.delete(set);
  }

  filesOf(set: string | undefined): Files | null {
    return set === undefined ? this.#usual : (this.keeperOf(set).served?.files ?? null);
  }

  put(set: string | undefined, key: string, write: Write | undefined): void {
    const mount = set === undefined ? undefined : this.keeperOf(set).served;
    if (mount !== null) this.#write(mount, key, write);
  }

  reach(node: NodeId): OrderHost | null {
    const [other, { network }] = [this.#machines.get(node), this.world];
    const isCut = network.isCut(node, this.id) || network.isCut(this.id, node);
    return other?.isActing === true && !isCut ? other : null;
  }

  nextBranch(): number {
    return this.ledger.nextTurn();
  }

  step(): void {
    this.follow();
    for (const keeper of this.keepers.values()) keeper.step();
    if (this.isFrozen) return;
    for (const spec of this.#running())
      for (const use of usesOf(spec)) if (this.prng.chance(400)) this.#serveClient(spec.task, use);
    this.#tellVolumes();
  }

  /** Ends what has ended with the node's process, or with the power. */
  follow(): void {
    const { life, powerLosses } = this.host;
    if (life === this.#life) return;
    for (const keeper of this.keepers.values()) {
      keeper.endProcess();
      if (powerLosses !== this.#powerLosses) keeper.endPrograms();
    }
    [this.#life, this.#powerLosses, this.orders, this.isFrozen] = [life, powerLosses, [], false];
  }

  #running(): readonly ContainerSpec[] {
    return [...this.host.machine.containers.values()].flatMap(({ spec, status }) =>
      spec.job === SHOP && status.state === "running" ? spec : [],
    );
  }

  /** A task whose mount has ended hangs, which is harder for orch than a crash. */
  #serveClient(task: TaskId, { target, place, set }: Use): void {
    const mount = set === undefined ? undefined : this.#bound.get(task)?.get(set);
    if (set !== undefined && mount?.isWorking !== true) return;
    const before = (mount?.files ?? this.#usual).get(liveKey(place)) ?? null;
    const write = { before, branch: before?.branch ?? 0 };
    // Outside a mirror, nothing stops a node that is only cut off when a user restores elsewhere.
    const isCutOff = set === undefined && this.#isLost(task) && !this.host.boots.isBlind(task);
    if (isCutOff && this.ledger.isReplaced(liveKey(place), write)) return;
    this.#write(mount, liveKey(place), write);
    const { counts } = this.ledger;
    const count = (): void => void counts.set(target, (counts.get(target) ?? 0) + 1);
    if (mount === undefined) count();
    else mount.waiting.push(count);
  }

  #write(mount: Mount | undefined, key: string, write: Write | undefined): void {
    const files = mount === undefined ? this.#usual : new Map(mount.files);
    if (write === undefined) files.delete(key);
    else files.set(key, write);
    if (mount !== undefined) mount.files = files;
    if (write === undefined || !key.startsWith(liveKey(""))) return;
    if (mount === undefined) this.ledger.confirm(key, write, { node: this.id, turn: 0 });
    else mount.waiting.push(() => this.ledger.confirm(key, write, mount.origin));
  }

  #tellVolumes(): void {
    const volumes = [...this.#usual.keys()].flatMap((key) => /^live (\S+)$/u.exec(key)?.[1] ?? []);
    const told = `${this.host.life} ${volumes.join()}`;
    if (told === this.#toldVolumes || this.prng.chance(800)) return;
    this.#toldVolumes = told;
    this.host.facts = { ...this.host.facts, volumes: volumes.toSorted() };
    this.host.deliver({ kind: "new-facts", facts: { volumes: volumes.toSorted() } });
  }

  /** Stands for `Keepers.check`, and for the driver's check of used volumes. */
  #check(spec: ContainerSpec): Fault | null {
    if (spec.job !== SHOP || spec.isCheck) return null;
    const mounts = new Map<string, Mount>();
    for (const { place, set } of usesOf(spec)) {
      if (set !== undefined) {
        const { served, order } = this.keeperOf(set);
        if (served === null || order?.role !== "owner" || !order.isMounted)
          return fault("conflict", "The mirrored data is not mounted here", "");
        mounts.set(set, served);
      }
      if (spec.usedVolumes.includes(place) && this.filesOf(set)?.has(liveKey(place)) !== true)
        return fault("engine-refused", `The volume ${place} is missing`, "");
    }
    this.#bound.set(spec.task, mounts);
    return null;
  }

  #take(given: readonly DataOrder[]): void {
    this.follow();
    const known = this.orders;
    this.orders = given.map((order) => known.find(({ id }) => id === order.id) ?? order);
    const standing = this.orders.filter((order) => order.kind === "mirror");
    for (const { operation } of standing) this.keeperOf(operation);
    for (const [set, keeper] of this.keepers)
      keeper.update(standing.find(({ operation }) => operation === set) ?? null);
    for (const order of this.orders)
      if (!known.includes(order) && !["mirror", "serve", "watch"].includes(order.kind))
        this.#tryLater(order, 0);
  }

  #tryLater(order: DataOrder, tries: number): void {
    const { world, prng } = this;
    world.queue.after(prng.between(1, prng.chance(100) ? 3_000 : 300), () => {
      this.follow();
      if (!this.orders.includes(order)) return;
      if (!this.isActing) return this.#tryLater(order, tries);
      const isEndless = order.kind === "install" || order.kind === "drop";
      const late = tries > MAX_TRIES ? { failure: fault("unreachable", "It stalls", "") } : null;
      const result = carryOut(this, order) ?? late;
      if (result === null || (isEndless && result.failure)) return this.#tryLater(order, tries + 1);
      this.#reportFlushed(order, result);
    });
  }

  /** If a mount ends first, the order begins again. */
  #reportFlushed(order: DataOrder, result: DataResult): void {
    const mounts = setsOfParts(order).flatMap((set) => this.keeperOf(set).served ?? []);
    const open = new Set(result.failure ? [] : mounts);
    for (const mount of open) mount.waiting.push(() => open.delete(mount));
    const look = (): void => {
      this.follow();
      if (!this.orders.includes(order)) return;
      if (open.values().some(({ isWorking }) => !isWorking)) return this.#tryLater(order, 0);
      if (open.size > 0) return this.world.queue.after(50, look);
      this.world.say(`${this.id} ends ${order.id} ${result.failure?.message ?? ""}`);
      this.host.deliver({ kind: "data-report", report: { order: order.id, result } });
    };
    look();
  }
}
