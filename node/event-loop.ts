import { performance } from "node:perf_hooks";
import { NONE } from "../consensus/message.ts";
import { present } from "../lib/assert.ts";
import { backoffMs } from "../lib/backoff.ts";
import { type Fault, faultOf } from "../lib/errors.ts";
import type { Millis } from "../lib/millis.ts";
import { Prng } from "../lib/prng.ts";
import type {
  ContainerSpec,
  EngineStep,
  ImageSupply,
  PullContext,
  Usage,
} from "../runtime/engine.ts";
import type { FileStore } from "../runtime/file-store.ts";
import { every } from "../runtime/pulse.ts";
import type { ClusterState } from "../state/cluster.ts";
import type { DataOrder } from "../state/data/records.ts";
import { epochMs, machineDateMs } from "../runtime/clock.ts";
import { Histogram } from "../lib/histogram.ts";
import type { Engines } from "../runtime/engines.ts";
import type { WatchdogClient } from "../runtime/lease-watchdog/client.ts";
import type { StateEvent } from "../state/outcome.ts";
import { FULL_MESH_NODES, TICK_MS } from "./core/timing.ts";
import type { Effect, NodeInput } from "./core/effect.ts";
import { leftFault } from "./core/shutdown.ts";
import { knownMembersFor } from "./core/membership/member-sync.ts";
import { admit } from "./network/admission.ts";
import { secretsOf } from "./network/cluster-id.ts";
import type { Request, Response } from "./core/request.ts";
import type { OutputSaver } from "./features/output/saver.ts";
import { EngineSteps, type EngineStepsParts } from "./features/engine/steps.ts";
import { ContainerLists } from "./features/engine/container-lists.ts";
import { decodeDigest, encodeDigest } from "./network/gossip-codec.ts";
import type { Network, NetworkHandlers } from "./core/ports/network.ts";
import { Node } from "./core/node.ts";
import type { NodeSetup } from "./core/node-setup.ts";
import { fetchSnapshot } from "./storage/snapshot-transfer.ts";
import { type Disk, type DiskImage, NO_WRITE } from "./core/ports/disk.ts";
import { decodeKnownMembers, encodeKnownMembers } from "./network/known-members-codec.ts";
import { sendWithinLevel } from "./network/level-gate.ts";
import { Messenger } from "./network/messenger.ts";
import { UPGRADE_FRAMES } from "./network/wire.ts";
import type { Overlay } from "./features/overlay/overlay.ts";
import type { Vault } from "./features/secrets/vault.ts";
import type { Inbox, LocalNode } from "./local-node.ts";

/** How often the usage is measured. The core decides when to report it. */
const USAGE_MS = 1_000;

const TRANSFER_POLL_MS = 5;
/** Smaller corrections of the machine's date are not passed to the core. */
const DATE_PRECISION_MS = 250;
/** The wait after a failed fetch of a snapshot. It doubles with each further failure. */
const FETCH_WAIT_LEAST_MS = 500;
const FETCH_WAIT_MOST_MS = 30_000;

/** The answer to all requests after this node has left its cluster. */
const LEFT: Response = { kind: "refused", fault: leftFault() };

export interface LoopParts {
  readonly config: NodeSetup;
  readonly image: DiskImage;
  /** The replicated state from the snapshot that `image` names; empty if there is no snapshot. */
  readonly state: ClusterState;
  readonly disk: Disk;
  readonly engines: Engines;
  readonly files: Pick<FileStore, "provide" | "sweep">;
  readonly vault: Pick<Vault, "login" | "admit" | "send">;
  readonly watchdog: WatchdogClient;
  readonly overlay: Overlay;
  readonly relay: EngineStepsParts["relay"];
  readonly measure: () => Usage;
  /** Called once, if the process cannot continue. The fault says why. */
  readonly fatal: (reason: Fault) => void;
  /** Called when the node has left its cluster on request. The node then does no more work. */
  readonly left: () => void;
  readonly reboot: () => void;
  readonly log: (line: string) => void;
}

/** What brings images, folders and data from other nodes, and saves the output of tasks. */
export interface Supplies {
  readonly supply: ImageSupply;
  readonly folders: EngineStepsParts["folders"];
  readonly saver: Pick<OutputSaver, "soon" | "beforeRemoval">;
  /** Null means that no manager has said anything, or that the node stops. */
  readonly takeOrders: (orders: readonly DataOrder[] | null) => void;
  readonly checkData: EngineStepsParts["checkData"];
}

/**
 * Performs the core's effects with the real disk, network and engines, and passes the results back
 * to the core. Inputs that arrive in one turn of the event loop are passed to the core together.
 */
export class NodeLoop implements LocalNode, Inbox {
  readonly node: Node;
  readonly #parts: LoopParts;
  readonly #steps: EngineSteps;
  readonly #messenger: Messenger;
  #network: Network | null = null;
  #supplies: Supplies | null = null;
  /** Orders can arrive before `start`. */
  #orders: readonly DataOrder[] | null = null;
  #inbox: NodeInput[] = [];
  #stopped = false;
  #hasLeft = false;
  /**
   * The number of the last request. It begins at a random number, so that a late answer to an
   * earlier process of this node does not match a request of this process.
   */
  #requests = Math.floor(Math.random() * 2 ** 48);
  readonly #waiting: Map<number, (response: Response) => void> = new Map();
  readonly #watchers: Set<(events: readonly StateEvent[]) => void> = new Set();
  readonly #stopTimers: (() => void)[] = [];
  #lastTickMs = 0;
  readonly #lists: ContainerLists;
  /** What the last `date-set` input said. */
  #dateLeadMs: number | null = 0;
  /** Aborts the snapshot fetch in progress. */
  #fetching: AbortController | null = null;
  /** Until this time, offers of a snapshot are ignored, because the last fetch has failed. */
  #fetchAgainAtMs: Millis = 0;
  #fetchWaitMs = FETCH_WAIT_LEAST_MS;
  #members: Extract<Effect, { kind: "members" }> | null = null;
  readonly counts = {
    inputs: 0,
    turns: 0,
    messagesRejected: 0,
    ticksLate: 0,
    leaderChanges: 0,
    snapshotsSaved: 0,
    snapshotsFetched: 0,
  };
  /** How long each write took until it was durable. */
  readonly diskWrites: Histogram = new Histogram();
  /** The last leader that this node's Raft knew. */
  #leader = NONE;
  /** The highest feature level that `#raiseFormat` has passed to the disk. */
  #diskLevel = 0;

  constructor(parts: LoopParts) {
    this.#parts = parts;
    const seed = Math.floor(Math.random() * Number.MAX_SAFE_INTEGER);
    const { config: setup, image, state } = parts;
    this.node = new Node(setup, image, state, new Prng(seed), epochMs());
    this.#messenger = new Messenger({
      send: (to, frame) => this.#network?.send(to, frame),
      featureLevel: () => this.node.featureLevel,
      self: `Node ${setup.facts.name} (orch ${setup.orchVersion})`,
      log: parts.log,
    });
    this.#lists = new ContainerLists({ ...parts, deliver: (input) => this.deliver(input) });
    this.#steps = new EngineSteps({
      ...parts,
      containers: () => this.containers(),
      knowsTasks: () => this.node.worker.hasFullSet,
      drainable: (task) => this.node.drainable(task),
      isStopped: () => this.#stopped,
      saver: () => this.#supplies?.saver,
      checkData: (container) => this.#supplies?.checkData(container) ?? null,
      folders: {
        provide: (...call) =>
          present(this.#supplies, "a node with tasks has supplies").folders.provide(...call),
        fill: (...call) =>
          present(this.#supplies, "a node with tasks has supplies").folders.fill(...call),
      },
    });
  }

  /** The containers of all tasks that are assigned to this node. */
  containers(): readonly ContainerSpec[] {
    return this.node.worker.assignments.map(({ container }) => container);
  }

  /** Starts the timers, watches the engines and connects to the network. */
  start(network: Network, supplies: Supplies | null = null): void {
    this.#supplies = supplies;
    supplies?.takeOrders(this.#orders);
    this.#network = network;
    this.#admit();
    const { engines, measure } = this.#parts;
    engines.watch((status) => {
      this.deliver({ kind: "container", status });
      if (status.state === "exited") supplies?.saver.soon();
    });
    this.#lists.now();
    this.#lastTickMs = epochMs();
    this.#stopTimers.push(
      every(USAGE_MS, () => this.deliver({ kind: "usage", usage: measure() })),
      every(TICK_MS, () => this.#tick()),
    );
    this.deliver({ kind: "resume" });
  }

  /** Stops the core: it gets no more inputs, and its effects are no longer performed. */
  stop(): void {
    this.#stopped = true;
    for (const stop of this.#stopTimers) stop();
    this.#lists.stop();
    this.#fetching?.abort();
    this.#supplies?.takeOrders(null);
  }

  /**
   * If this node leads, hands the leadership to a node that can take over. Resolves when that is
   * done, or after `waitMs`.
   */
  async transferLeadership(waitMs: number): Promise<void> {
    const endMs = epochMs() + waitMs;
    this.deliver({ kind: "transfer" });
    await new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
    const { raft } = this.node.replica;
    while (raft.transferee !== NONE && !this.#stopped && epochMs() < endMs) {
      await new Promise((resolve) => setTimeout(resolve, TRANSFER_POLL_MS));
    }
  }

  /** What the network tells the core, and what it asks the core. */
  handlers(): Omit<NetworkHandlers, "onBulk" | "onChannel"> {
    const { node: self } = this.#parts.config.identity;
    return {
      onFrame: (from, frame) => {
        if (frame[0] === UPGRADE_FRAMES.poll) {
          const answer = UPGRADE_FRAMES[this.node.isAtSharedLevel ? "working" : "waiting"];
          return this.#network?.send(from, Uint8Array.of(answer));
        }
        const message = this.#messenger.read(from, frame);
        if (message === null) return void (this.counts.messagesRejected += 1);
        const deliver = (): void => this.deliver({ kind: "message", from, message });
        if (message.kind === "raft") this.#parts.vault.admit(from, message, deliver);
        else deliver();
      },
      onPeerUp: (peer) => {
        this.deliver({ kind: "peer-up", peer });
        // The peer may have files that tasks wait for. A new list makes these tasks retry at once.
        if (this.#steps.lacksFiles) this.#lists.now();
      },
      onPeerLost: (peer) => this.deliver({ kind: "peer-lost", peer }),
      onCopy: (by, address) => this.deliver({ kind: "copy", by, address }),
      onDialable: (peer, dialable) => this.deliver({ kind: "dialable", peer, dialable }),
      onGossip: (from, payload) => {
        const digest = decodeDigest(payload);
        if (digest === null) this.counts.messagesRejected += 1;
        else this.deliver({ kind: "gossip", from, digest });
      },
      onJoin: (joiner, hello, joinSecret, source, role) =>
        admit({ joiner, hello, joinSecret, source, role }, this.node, (request, timeoutMs) =>
          this.request(request, timeoutMs),
        ),
      onMemberQuery: (asker) => {
        const knownMembers = knownMembersFor(self, asker, this.node.memberList);
        return knownMembers === null ? null : encodeKnownMembers(knownMembers);
      },
      onKnownMembers: (by, list) => {
        const knownMembers = decodeKnownMembers(list);
        if (knownMembers === null) this.counts.messagesRejected += 1;
        else this.deliver({ kind: "known-members", by, knownMembers });
      },
      isRemoved: (raftId) => this.node.replica.hasLost(raftId),
      wasMember: (node) => this.node.replica.state.removedNodes.includes(node),
      onRemoved: (by) => this.deliver({ kind: "removed", by }),
    };
  }

  request(request: Request, timeoutMs: number): Promise<Response> {
    return sendWithinLevel(request, this.node.featureLevel, (each) =>
      this.#parts.vault.send(each, timeoutMs, (...call) => this.#submit(...call)),
    );
  }

  #submit(request: Request, timeoutMs: number): Promise<Response> {
    if (this.#hasLeft) return Promise.resolve(LEFT);
    this.#requests += 1;
    const id = this.#requests;
    return new Promise((resolve) => {
      this.#waiting.set(id, resolve);
      this.deliver({ kind: "request", id, request, timeoutMs });
    });
  }

  watch(watcher: (events: readonly StateEvent[]) => void): () => void {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  get hasLeft(): boolean {
    return this.#hasLeft;
  }

  /**
   * Passes a tick to the core. If this process has stalled, first waits until the sockets have been
   * read, because libuv runs timers before it reads sockets. Otherwise the core would not yet know
   * of heartbeats that have already arrived.
   */
  #tick(): void {
    const now = epochMs();
    this.#checkDate(now);
    const late = now - this.#lastTickMs > 2 * TICK_MS;
    this.#lastTickMs = now;
    if (!late) {
      // A tick alone is handled at once, which spares a quiet node a turn of its event loop.
      if (this.#inbox.push({ kind: "tick" }) === 1) this.#turn();
      return;
    }
    this.counts.ticksLate += 1;
    setImmediate(() => setImmediate(() => this.deliver({ kind: "tick" })));
  }

  /** Tells the core if the machine's date was set. */
  #checkDate(now: Millis): void {
    const dateMs = machineDateMs();
    const leadMs = dateMs === null ? null : dateMs - now;
    const known = this.#dateLeadMs;
    if (leadMs === known) return;
    if (leadMs !== null && known !== null && Math.abs(leadMs - known) < DATE_PRECISION_MS) return;
    this.#dateLeadMs = leadMs;
    this.deliver({ kind: "date-set", leadMs });
  }

  /** Lists the containers. Resolves when the core has received a list, however long that takes. */
  untilListed(): Promise<void> {
    return this.#lists.untilListed();
  }

  deliver(input: NodeInput): void {
    if (this.#stopped) return;
    this.#inbox.push(input);
    if (this.#inbox.length > 1) return;
    // Wait until the sockets have been read, so that the core handles all waiting messages
    // together.
    setImmediate(() => this.#turn());
  }

  #turn(): void {
    if (this.#stopped) return;
    const inputs = this.#inbox;
    this.#inbox = [];
    this.counts.inputs += inputs.length;
    this.counts.turns += 1;
    try {
      const knewTasks = this.node.worker.hasFullSet;
      for (const effect of this.node.handle(inputs, epochMs())) this.#perform(effect);
      if (!knewTasks) this.#steps.sweep();
      this.#countLeader();
      this.#raiseFormat();
    } catch (error) {
      // An assertion failed, so anything that this node does next may be wrong.
      this.stop();
      this.#parts.fatal(faultOf(error));
    }
  }

  #countLeader(): void {
    const { leader } = this.node.replica.raft;
    if (leader === NONE || leader === this.#leader) return;
    this.#leader = leader;
    this.counts.leaderChanges += 1;
  }

  #perform(effect: Effect): void {
    switch (effect.kind) {
      case "persist":
        this.#persist(effect);
        return;
      case "send":
        this.#messenger.send(effect.to, effect.message);
        return;
      case "reply": {
        const resolve = this.#waiting.get(effect.id);
        this.#waiting.delete(effect.id);
        resolve?.(effect.response);
        return;
      }
      case "engine":
        this.#engine(effect.step);
        return;
      case "lease":
        this.#parts.watchdog.update(effect);
        return;
      case "members":
        this.#members = effect;
        this.#admit();
        return;
      case "find-cluster":
        this.#network?.findCluster(effect.on);
        return;
      case "events":
        for (const watcher of this.#watchers) watcher(effect.events);
        return;
      case "overlay":
        this.#parts.overlay.update(effect);
        return;
      case "data-orders":
        this.#orders = [...effect.orders, ...effect.watches.values()];
        this.#supplies?.takeOrders(this.#orders);
        return;
      case "gossip":
        return this.#network?.gossip(encodeDigest(effect.digest));
      case "note":
        return this.#parts.log(effect.text);
      case "reboot":
        return this.#parts.reboot();
      case "save-snapshot":
        this.#saveSnapshot(effect);
        return;
      case "fetch-snapshot":
        this.#fetchSnapshot(effect);
        return;
      case "yield":
        this.deliver({ kind: "resume" });
        return;
      case "left":
        this.#hasLeft = true;
        this.stop();
        for (const [id, resolve] of this.#waiting) {
          this.#waiting.delete(id);
          resolve(LEFT);
        }
        this.#parts.left();
        return;
      case "stop":
        this.stop();
        this.#parts.fatal(effect.fault);
        return;
    }
  }

  #engine(step: EngineStep): void {
    const task = step.kind === "create" ? step.spec.task : step.task;
    const pulling: PullContext = {
      login: (source) => this.#parts.vault.login(source),
      progress: (text) => this.deliver({ kind: "pulling", task, text }),
      isWanted: () => !this.#stopped && this.node.worker.wants(task),
      supply: this.#supplies?.supply,
    };
    this.#steps.perform(step, pulling, (outcome) =>
      this.deliver({ kind: "step-done", task, step: step.kind, outcome }),
    );
  }

  /** A node without the log may not write for days, and its disk must not wait for that. */
  #raiseFormat(): void {
    const { featureLevel } = this.node;
    if (featureLevel <= this.#diskLevel || this.#stopped) return;
    this.#diskLevel = featureLevel;
    this.#parts.disk
      .write(NO_WRITE, featureLevel)
      .catch((error: unknown) => this.#diskFailed(error));
  }

  #persist(effect: Extract<Effect, { kind: "persist" }>): void {
    const begunMs = performance.now();
    this.#parts.disk.write(effect.data, this.node.featureLevel).then(
      () => {
        this.diskWrites.add(performance.now() - begunMs);
        this.deliver({ kind: "persisted", write: effect.write });
      },
      (error: unknown) => this.#diskFailed(error),
    );
  }

  /**
   * Ends the process instead of retrying the write, because after a failed sync nobody knows what
   * the disk contains.
   */
  #diskFailed(error: unknown): void {
    if (this.#stopped) return;
    this.stop();
    this.#parts.fatal(faultOf(error));
  }

  #saveSnapshot({ meta, chunks }: Extract<Effect, { kind: "save-snapshot" }>): void {
    this.#parts.disk.saveSnapshot(meta, chunks).then(
      () => {
        this.counts.snapshotsSaved += 1;
        this.deliver({ kind: "snapshot-saved", meta });
      },
      (error: unknown) => this.#diskFailed(error),
    );
  }

  /**
   * Fetches a snapshot. An error of the network or of the other node is only logged, because the
   * leader offers the snapshot again.
   */
  #fetchSnapshot({ from, id }: Extract<Effect, { kind: "fetch-snapshot" }>): void {
    if (this.#fetching !== null || this.#network === null || epochMs() < this.#fetchAgainAtMs)
      return;
    const abort = new AbortController();
    this.#fetching = abort;
    fetchSnapshot(this.#parts.disk, this.#network, from, id, abort.signal).then(
      ({ meta, state }) => {
        this.#fetching = null;
        this.#fetchWaitMs = FETCH_WAIT_LEAST_MS;
        this.counts.snapshotsFetched += 1;
        this.deliver({ kind: "snapshot-fetched", meta, state });
      },
      (error: unknown) => {
        this.#fetching = null;
        this.#fetchAgainAtMs = epochMs() + this.#fetchWaitMs;
        this.#fetchWaitMs = backoffMs(this.#fetchWaitMs, 1, FETCH_WAIT_MOST_MS);
        const { code, message } = faultOf(error);
        if (code === "data-unwritable") this.#diskFailed(error);
        else if (!this.#stopped) this.#parts.log(`A snapshot could not be fetched: ${message}`);
      },
    );
  }

  /**
   * Tells the network who the members are, and which of them to connect to. Both come from the
   * core's last `members` effect, or from the member list if there was no such effect yet.
   */
  #admit(): void {
    const network = this.#network;
    if (network === null) return;
    const { members, connect, secrets } = this.#members ?? this.node.memberList.effect();
    const { clusterId, raftId } = this.#parts.config.identity;
    network.admit(
      new Set(members.map(({ id }) => id)),
      secretsOf({ clusterId, raftId, ...secrets }),
      new Set(members.filter(({ isWorker }) => isWorker).map(({ id }) => id)),
    );
    const isLarge = members.length > FULL_MESH_NODES;
    network.connect(
      connect.map(({ id, addresses, holdsLog }) => ({
        id,
        addresses,
        canWait: isLarge && !holdsLog,
      })),
    );
    // A manager must know which of the other log holders can be dialled. Every log holder can
    // become the manager, so each of them tries to dial the others.
    const holders = members.filter(({ holdsLog }) => holdsLog).map(({ id }) => id);
    const { self } = network;
    network.dialBack(holders.includes(self) ? holders.filter((id) => id !== self) : []);
  }
}
