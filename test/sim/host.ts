import type { DataOrder } from "../../state/data/records.ts";
import { present } from "../../lib/assert.ts";
import type { Fault } from "../../lib/errors.ts";
import type { Prng } from "../../lib/prng.ts";
import { MASS_FAILURE_PERCENT, TICK_MS } from "../../node/core/timing.ts";
import { removedFault } from "../../node/core/shutdown.ts";
import type { Effect, NodeInput } from "../../node/core/effect.ts";
import type { Member } from "../../node/core/message.ts";
import type { Request, Response } from "../../node/core/request.ts";
import { Node } from "../../node/core/node.ts";
import { digestOf } from "../../node/network/member-digest.ts";
import { decodeMessage, encodeMessage } from "../../node/network/wire.ts";
import {
  MemoryEngine,
  type MemoryMachine,
  type StepFate,
  memoryMachine,
} from "../../runtime/memory/engine.ts";
import type { ContainerSpec, EngineStep } from "../../runtime/engine.ts";
import type { SnapshotMeta } from "../../consensus/snapshot.ts";
import type { NodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { calendar } from "../fixtures/calendar.ts";
import { Away } from "./away.ts";
import { Boots } from "./boots.ts";
import { SimClocks } from "./clocks.ts";
import { memberKeyOf } from "../fixtures/secrets.ts";
import { SimDisk } from "./disk.ts";
import { EngineLink, NO_ANSWER } from "./engine.ts";
import { refusalOf } from "./picky-engines.ts";
import { SimOverlay } from "./overlay.ts";
import { SnapshotFetch } from "./snapshot-fetch.ts";
import { SimWatchdog } from "./watchdog.ts";
import type { HostWorld } from "./host-world.ts";
import type { SimOptions } from "./options.ts";
import { OVERLAY_ON } from "../fixtures/overlay-facts.ts";
import { ownerOf } from "../fixtures/owner.ts";

/** How many more log entries some nodes keep than others. */
const KEEP_MORE = 200;
/**
 * How long a peer needs to detect that a new process has the same key as an older process that is
 * still running.
 */
const COPY_FOUND_MS = 1_000;

interface HostHistory {
  /** The node that ran on this machine until it lost its data folder. */
  readonly before?: SimHost | null;
  readonly place?: string;
}

/**
 * A simulated machine with a disk and an engine, which survive a crash of the node. It runs the
 * node and performs its effects.
 */
export class SimHost {
  readonly id: NodeId;
  /**
   * Where the machine is in the network. A clone has the same id as its original, but a different
   * place.
   */
  readonly place: string;
  facts: NodeFacts;
  disk: SimDisk = new SimDisk();
  /** Whether the disk went back to an older copy. */
  hasOldDisk = false;
  readonly machine: MemoryMachine;
  /** The name of the machine, which stays the same if the machine joins again as a new node. */
  readonly machineName: string;
  readonly link: EngineLink;
  readonly overlay: SimOverlay | null;
  readonly #world: HostWorld;
  readonly #prng: Prng;
  readonly clocks: SimClocks;
  node: Node | null = null;
  engine: MemoryEngine | null = null;
  /**
   * The engine of the last node process. The watchdog still uses it when that process has ended.
   */
  #lastEngine: MemoryEngine | null = null;
  readonly #watchdog: SimWatchdog = new SimWatchdog({
    now: () => this.clocks.steady(),
    after: (delayMs, run) => this.#world.queue.after(delayMs, run),
    engine: () => this.#lastEngine,
    ended: () => this.#world.count("ended by its watchdog"),
  });
  /**
   * Changes whenever the process starts or ends, so that replies to an earlier process are dropped.
   */
  life = 0;
  powerLosses = 0;
  readonly boots: Boots = new Boots();
  isPaused = false;
  /** Inputs that arrived while the process was paused. */
  #backlog: NodeInput[] = [];
  /** What a resumed process handles after the requests of its users. */
  #deferred: NodeInput[] = [];
  /** Inputs for the next turn. */
  #inbox: NodeInput[] = [];
  /** The step that this engine refuses for the job of drain-drill.ts. */
  refuses: "create" | "start" | null = null;
  /** The drills of data replace these two, and give the machine files. */
  takeOrders: (orders: readonly DataOrder[]) => void = (orders) => this.#obey(orders);
  checkData: ((container: ContainerSpec) => Fault | null) | null = null;
  stalledUntilMs = 0;
  /** Whose connections the newest process of this node accepts. */
  members: Pick<ReadonlySet<NodeId>, "has"> = new Set();
  connect: ReadonlySet<NodeId> = new Set();
  #fetch: SnapshotFetch | null = null;
  /**
   * Whether the node has lost its cluster. If so, it asks for the member list whenever an unknown
   * node connects.
   */
  isSeeking = false;
  readonly away: Away;
  readonly #requests: Map<number, (response: Response) => void> = new Map();
  #requestCount = 0;

  constructor(
    world: HostWorld,
    prng: Prng,
    id: NodeId,
    facts: NodeFacts,
    { before = null, place = id }: HostHistory = {},
  ) {
    this.machine = before?.machine ?? memoryMachine();
    this.machineName = before?.machineName ?? id;
    this.#world = world;
    this.#prng = prng;
    this.id = id;
    this.place = place;
    this.facts = world.options.hasOverlay ? { ...facts, overlay: OVERLAY_ON } : facts;
    this.overlay = world.options.hasOverlay ? new SimOverlay(world, this) : null;
    this.link = new EngineLink(this, world.queue);
    this.away = new Away(world, this);
    this.clocks = new SimClocks(world.queue, prng, world.options.clockDriftPerMille);
  }

  /** The time according to the clock of the node's process. */
  now(): number {
    return this.clocks.process();
  }

  /** Sets the machine's date. If `aheadMs` is null, the date becomes unknown. */
  setDate(aheadMs: number | null): void {
    this.clocks.setDate(aheadMs);
    this.deliver({ kind: "date-set", leadMs: this.clocks.dateLeadMs });
  }

  get isUp(): boolean {
    return this.node !== null;
  }

  /**
   * Whether this node receives messages from `from`: a stream connects them, and this node knows
   * that `from` is a member.
   */
  hears(from: SimHost): boolean {
    const linked = this.connect.has(from.id) || from.connect.has(this.id);
    return linked && this.members.has(from.id);
  }

  start(): void {
    const image = this.disk.durable;
    const identity = present(image.identity, "a host starts with an identity");
    const { clusterId, raftId } = identity;
    this.life += 1;
    const { life } = this;
    this.clocks.processBegins();
    this.boots.begin(this.machine, this.now());
    // Sometimes an operator restarts the node with other flags.
    if (life > 1 && this.#prng.chance(200)) {
      this.facts = { ...this.facts, publishAddress: `127.0.0.${this.#prng.between(1, 9)}` };
    }
    const config = {
      identity,
      start: this.life,
      facts: this.facts,
      orchVersion: "sim",
      logBounds: this.#drawBounds(),
      memberBounds: this.#world.options.memberBounds,
      replaceAfterMs: this.#world.options.replaceAfterMs,
      massFailurePercent: MASS_FAILURE_PERCENT,
      calendar,
      leaseUntilMs: this.clocks.toProcess(this.#watchdog.untilMs),
      restartLeases: this.#watchdog.restartLeases.map(({ task, graceMs, untilMs }) => ({
        task,
        graceMs,
        untilMs: this.clocks.toProcess(untilMs),
      })),
      memberKeyOf,
      digestOf,
      newJoinSecret: () => `secret-${this.id}-${this.now()}`,
    };
    this.node = new Node(config, image, this.disk.readState(), this.#prng.fork(), this.now());
    this.#fetch = new SnapshotFetch(this, {
      world: this.#world,
      prng: this.#prng,
      later: (delayMs, run) => this.#later(delayMs, run),
      diskDelayMs: () => this.#diskDelayMs(),
    });
    const { memberList } = this.node;
    this.members = { has: (id) => memberList.knows(id) };
    this.#learn(memberList.effect().connect);
    this.isSeeking = false;
    this.away.begin();
    this.engine = new MemoryEngine({
      machine: this.machine,
      owner: ownerOf(this.id, { clusterId, raftId, host: this.machineName }),
      now: () => this.clocks.engine(),
      after: (delayMs, run) => this.#whilePowered(delayMs, run),
      fate: (step) => this.#fate(step),
    });
    this.#lastEngine = this.engine;
    this.link.connect();
    const leadMs = this.clocks.dateLeadMs;
    if (leadMs !== 0) this.deliver({ kind: "date-set", leadMs });
    this.#tickLater(life);
  }

  /** An engine completes its steps after the death of its node, but not without power. */
  #whilePowered(delayMs: number, run: () => void): void {
    const { powerLosses } = this;
    this.#world.queue.after(delayMs, () => {
      if (this.powerLosses === powerLosses) run();
    });
  }

  get hasEngine(): boolean {
    return this.link.state === "answers";
  }

  #drawBounds(): SimOptions["logBounds"] {
    const { fetchMs, logBounds } = this.#world.options;
    if (fetchMs === 0 || this.#prng.chance(500)) return logBounds;
    return { ...logBounds, keepEntries: logBounds.keepEntries + KEEP_MORE };
  }

  #fate(step: EngineStep): StepFate {
    const { engineFaultPerMille, hasPickyEngines } = this.#world.options;
    const delayMs = this.#prng.between(1, 50);
    const fails = this.#world.faultsOn && this.#prng.chance(engineFaultPerMille);
    const refusal = hasPickyEngines ? refusalOf(this, step, this.#world.faultsOn) : null;
    if (fails || !this.hasEngine) return { delayMs, fault: NO_ANSWER };
    const started = step.kind === "start" ? this.machine.containers.get(step.task) : undefined;
    const container = step.kind === "create" ? step.spec : started?.spec;
    return { delayMs, fault: refusal ?? (container && this.checkData?.(container)) ?? null };
  }

  /** Without files, each order that has a result just succeeds. */
  #obey(orders: readonly DataOrder[]): void {
    for (const { id: order, kind } of orders)
      if (kind !== "serve" && kind !== "watch")
        this.#world.queue.after(this.#prng.between(1, 1_500), () =>
          this.deliver({ kind: "data-report", report: { order, result: {} } }),
        );
  }

  #tickLater(life: number): void {
    const everyMs = Math.round((TICK_MS * 1000) / (1000 + this.clocks.driftPerMille));
    this.#world.queue.after(everyMs, () => {
      if (this.life !== life || this.node === null) return;
      this.deliver({ kind: "tick" });
      if (!this.isPaused && this.#world.isLarge !== true) this.away.tick();
      this.#tickLater(life);
    });
  }

  /**
   * Simulates `kill -9` of the node. Writes that are not synced may be lost, and containers keep
   * running.
   */
  crash(): void {
    if (this.node === null) return;
    this.life += 1;
    this.node = null;
    this.engine?.detach();
    this.engine = null;
    this.isPaused = false;
    this.#backlog = [];
    this.#inbox = [];
    this.stalledUntilMs = 0;
    this.disk.crash(this.#prng);
    this.#requests.clear();
    this.#requestCount = this.life * 1_000_000;
  }

  wipe(): void {
    this.disk = new SimDisk();
    this.hasOldDisk = false;
  }

  pause(): void {
    if (this.node !== null) this.isPaused = true;
  }

  /**
   * Continues a paused process. `usersFirst`: the process handles requests of its own users before
   * messages from other nodes.
   */
  resume(usersFirst: boolean = this.#prng.chance(500)): void {
    if (!this.isPaused) return;
    this.isPaused = false;
    let backlog = this.#backlog;
    this.#backlog = [];
    if (usersFirst) {
      const rest = (this.#deferred = backlog.filter(({ kind }) => kind !== "request"));
      for (const input of backlog) if (input.kind === "request") this.deliver(input);
      backlog = [];
      this.#later(0, () => this.#catchUp(rest.splice(0)));
    }
    this.#catchUp(backlog);
  }

  #catchUp(backlog: readonly NodeInput[]): void {
    // Deliver the messages first, and then only one tick for the whole pause. Real nodes get the
    // tick first, which is easier to handle.
    for (const input of backlog.filter(({ kind }) => kind !== "tick")) this.deliver(input);
    if (backlog.some(({ kind }) => kind === "tick")) this.deliver({ kind: "tick" });
  }

  deliver(input: NodeInput): void {
    // A network reports the end of a connection before the next one.
    if (input.kind === "peer-up") {
      const at = this.#deferred.findIndex(
        (old) => old.kind === "peer-lost" && old.peer === input.peer,
      );
      for (const lost of at < 0 ? [] : this.#deferred.splice(at, 1)) this.deliver(lost);
    }
    const { node } = this;
    if (node === null) return;
    if (this.isPaused) {
      this.#backlog.push(input);
      return;
    }
    this.#inbox.push(input);
    if (this.#inbox.length === 1) this.#later(0, () => this.#turn());
  }

  /** Passes all inputs that arrived at the same time to the node in one call. */
  #turn(): void {
    const { node } = this;
    const inputs = this.#inbox;
    this.#inbox = [];
    if (node === null) return;
    const effects = node.handle(inputs, this.now());
    for (const effect of effects) this.#perform(effect);
    this.overlay?.handled(node.replica.state, inputs, effects);
    this.#world.handled(this, inputs, effects);
  }

  request(request: Request, timeoutMs: number, done: (response: Response) => void): void {
    this.#requestCount += 1;
    this.#requests.set(this.#requestCount, done);
    this.deliver({ kind: "request", id: this.#requestCount, request, timeoutMs });
  }

  #perform(effect: Effect): void {
    switch (effect.kind) {
      case "persist":
        this.disk.submit(effect.data);
        this.#syncLater(effect.write);
        return;
      case "send":
        this.#world.sending(this, effect);
        this.#send(effect);
        return;
      case "reply": {
        const done = this.#requests.get(effect.id);
        this.#requests.delete(effect.id);
        const { response } = effect;
        // The user of a worker turns to a full member, as the user of a crashed node does.
        if (response.kind === "ok" || !("isWorker" in response.fault.details)) done?.(response);
        return;
      }
      case "engine": {
        const { life } = this;
        const { step } = effect;
        const task = step.kind === "create" ? step.spec.task : step.task;
        this.boots.performs(step, () => this.node?.local().managerAgeMs !== null, this.now());
        this.link.perform(step, (outcome) => {
          if (this.life !== life) return;
          this.#world.queue.after(0, () => {
            if (this.life === life) {
              this.deliver({ kind: "step-done", task, step: step.kind, outcome });
            }
          });
        });
        return;
      }
      case "lease":
        this.#watchdog.take(this.clocks.steadyGuard(effect));
        return;
      case "members":
        this.#learn(effect.connect);
        return;
      case "yield": {
        // Applying entries takes time, and messages arrive meanwhile.
        const applyMs = this.#world.faultsOn ? this.#world.options.applyMs : 0;
        this.#later(this.#prng.below(applyMs + 1), () => this.deliver({ kind: "resume" }));
        return;
      }
      case "save-snapshot":
        this.#saveSnapshot(effect.meta, effect.chunks[Symbol.iterator](), []);
        return;
      case "fetch-snapshot":
        this.#fetch?.begin(effect.from, effect.id);
        return;
      case "find-cluster":
        this.isSeeking = effect.on;
        return;
      case "data-orders":
        return this.takeOrders([...effect.orders, ...effect.watches.values()]);
      case "events":
      case "note":
      case "overlay":
      case "gossip":
      case "reboot":
        return;
      case "left":
        this.#later(0, () => this.#world.stopped(this, removedFault()));
        return;
      case "stop":
        // Wait until the other effects of this turn are performed.
        this.#later(0, () => this.#world.stopped(this, effect.fault));
        return;
    }
  }

  #learn(connect: readonly Member[]): void {
    this.connect = new Set(connect.map(({ id }) => id));
  }

  /** Runs a function later, unless the process has ended by then. */
  #later(delayMs: number, run: () => void): void {
    const { life } = this;
    this.#world.queue.after(delayMs, () => {
      if (this.life === life) run();
    });
  }

  #diskDelayMs(): number {
    const { low, high } = this.#world.options.syncMs;
    return (
      Math.max(this.stalledUntilMs - this.#world.queue.nowMs, 0) + this.#prng.between(low, high)
    );
  }

  #syncLater(write: number): void {
    this.#later(this.#diskDelayMs(), () => {
      this.disk.sync();
      this.deliver({ kind: "persisted", write });
    });
  }

  /** Writes the snapshot chunk by chunk, with other events in between. */
  #saveSnapshot(meta: SnapshotMeta, chunks: Iterator<Uint8Array>, taken: Uint8Array[]): void {
    this.#later(this.#diskDelayMs(), () => {
      const next = chunks.next();
      if (next.done !== true) {
        this.#saveSnapshot(meta, chunks, [...taken, next.value]);
        return;
      }
      this.disk.keep({ meta, chunks: taken });
      this.deliver({ kind: "snapshot-saved", meta });
    });
  }

  #send(effect: Extract<Effect, { kind: "send" }>): void {
    const { queue, network } = this.#world;
    const to = this.#world.peerOf(this, effect.to);
    if (to === undefined) return;
    if (this.place !== this.id && this.#world.peerOf(to, this.id) !== this) {
      const { id: by, place: address } = to;
      this.#later(COPY_FOUND_MS, () => this.deliver({ kind: "copy", by, address }));
      return;
    }
    // Encode the message, so that two nodes never share an object.
    const frame = this.#world.isLarge === true ? null : encodeMessage(effect.message);
    const { life } = this;
    for (const atMs of network.arrivals(this.place, to.place, queue.nowMs)) {
      queue.after(atMs - queue.nowMs, () => {
        if (network.isCut(this.place, to.place) || !to.hears(this)) return;
        // The real network drops the frames of a replaced stream. Only this message relies on that.
        if (effect.message.kind === "restarting" && this.isUp && this.life !== life) return;
        const read = frame === null ? effect.message : decodeMessage(frame);
        const message = present(read, "what a node sends can be read");
        to.deliver({ kind: "message", from: this.id, message });
      });
    }
  }
}
