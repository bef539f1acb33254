import type { Millis } from "../../lib/millis.ts";
import type { Prng } from "../../lib/prng.ts";
import { Worker, type WorkerOutput } from "../../runtime/worker/worker.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import type { NodeId, TaskId } from "../../state/ids.ts";
import type { StateEvent } from "../../state/outcome.ts";
import { Leftovers } from "./leftovers.ts";
import { LostTasks } from "../../scheduler/lost-tasks.ts";
import type { Effect, NodeInput } from "./effect.ts";
import { ClusterClock } from "./cluster-clock.ts";
import { Digests, type Measured } from "./membership/gossip.ts";
import { Authority } from "./authority.ts";
import { DiskGuard, isDiskMessage } from "./disk-guard.ts";
import { Shutdown } from "./shutdown.ts";
import { localView } from "./views/nodes/local.ts";
import { ManagerRole } from "./manager/role.ts";
import { Editions } from "./membership/editions.ts";
import { MemberSync } from "./membership/member-sync.ts";
import {
  type ManagerMessage,
  indexOf,
  isManagerMessage,
  isWorkerMessage,
  type NodeMessage,
} from "./message.ts";
import { type AppliedEntry, Replica } from "./replica.ts";
import { RecentEvents } from "./recent-events.ts";
import { Requests } from "./requests.ts";
import type { Request } from "./request.ts";
import { MemberList } from "./membership/member-list.ts";
import { SessionClient } from "./session-client.ts";
import { StateAuditor } from "./state-audit.ts";
import { LATE_TICK_MS, LIST_PATIENCE_MS } from "./timing.ts";
import { dateOf } from "./views/date.ts";
import { staleAnswer } from "./views/stale.ts";
import type { LocalView } from "../../contract/local.ts";
import { isDetectorMessage, FailureDetector } from "./failure-detector/detector.ts";
import type { NodeSetup } from "./node-setup.ts";
import type { DiskImage } from "./ports/disk.ts";
import { WorkerOutputs } from "./worker-outputs.ts";
import { MachineShutdown } from "./machine-shutdown.ts";
import type { Drainable } from "../../runtime/worker/drain.ts";
import type { KeyOrders } from "../../state/keys.ts";
import { Vitals } from "./vitals/vitals.ts";

type EngineInput = Extract<
  NodeInput,
  { kind: "engine-listed" | "container" | "pulling" | "step-done" }
>;

/**
 * A whole node as a pure state machine: inputs go in, effects come out. It has no clock, randomness
 * or I/O of its own. The same class runs behind `event-loop.ts` and in the simulator.
 */
export class Node {
  /** Decides which messages of other nodes are handled. */
  readonly authority: Authority;
  readonly diskGuard: DiskGuard;
  readonly #self: NodeId;
  #setup: NodeSetup;
  readonly #replica: Replica;
  readonly #worker: Worker;
  readonly #workerOutputs: WorkerOutputs;
  readonly #requests: Requests;
  readonly #session: SessionClient;
  readonly #role: ManagerRole;
  #effects: Effect[] = [];
  /** The messages that this node sends to itself. They are handled before `handle` returns. */
  readonly #inbox: NodeMessage[] = [];
  readonly #memberList: MemberList;
  readonly #memberSync: MemberSync;
  readonly #editions: Editions;
  readonly #detector: FailureDetector;
  readonly #vitals: Vitals;
  readonly #digests: Digests;
  readonly #events: RecentEvents = new RecentEvents();
  readonly #shutdown: Shutdown = new Shutdown((effect) => this.#effects.push(effect));
  readonly #machine: MachineShutdown = new MachineShutdown((effect) => this.#effects.push(effect));
  readonly #audit: StateAuditor;
  readonly #lostTasks: LostTasks;
  readonly #leftovers: Leftovers;
  readonly #clock: ClusterClock = new ClusterClock();
  #firstTickMs: Millis | null = null;
  #lastTickMs: Millis = 0;
  #now: Millis;

  /** `state`: the content of the image's snapshot, or an empty state if it has none. */
  constructor(setup: NodeSetup, image: DiskImage, state: ClusterState, prng: Prng, now: Millis) {
    const { identity } = setup;
    this.#setup = setup;
    this.#self = identity.node;
    this.#now = now;
    this.#replica = new Replica(identity.raftId, image, state, prng, setup.logBounds);
    this.#worker = new Worker({ ...setup, memory: image.worker });
    this.#lostTasks = new LostTasks(now);
    const send = (to: NodeId, message: NodeMessage): void => this.#send(to, message);
    const sendMeasured = (to: NodeId, message: NodeMessage): void =>
      this.#sendMeasured(to, message);
    const effect = (wanted: Effect): void => void this.#effects.push(wanted);
    this.#requests = new Requests({
      send,
      reply: (id, response) => effect({ kind: "reply", id, response }),
      knownIndex: () => Math.max(this.#replica.raft.appliedIndex, this.#memberList.heardIndex),
    });
    this.#session = this.#newSessionClient();
    this.#workerOutputs = new WorkerOutputs({
      worker: this.#worker,
      replica: this.#replica,
      session: this.#session,
      effect: (wanted) => this.#machine.fromWorker(wanted),
    });
    this.#memberList = new MemberList(identity);
    this.#detector = new FailureDetector(this.#self, this.#memberList, sendMeasured, now);
    this.#vitals = this.#measureVitals();
    this.#digests = new Digests(this.#self, setup.orchVersion);
    this.#editions = new Editions(this.#memberList, setup.digestOf);
    this.#memberSync = this.#syncMembers();
    this.#leftovers = this.#findLeftovers();
    this.#role = new ManagerRole({
      self: this.#self,
      replica: this.#replica,
      clock: this.#clock,
      settings: setup,
      detector: this.#detector,
      lostSince: (task) => this.#clock.at(this.#lostTasks.since(task)),
      gossipedUsage: (node) => this.#digests.usage(node),
      memberList: this.#memberList,
      editions: this.#editions,
      memberBounds: setup.memberBounds,
      knownManager: () => this.manager,
      send,
      note: (text) => effect({ kind: "note", text }),
    });
    const shared = {
      replica: this.#replica,
      memberList: this.#memberList,
      shutdown: this.#shutdown,
      send,
    };
    this.authority = new Authority({
      ...shared,
      memberSync: this.#memberSync,
      session: this.#session,
      requests: this.#requests,
      manager: () => this.manager,
    });
    this.diskGuard = new DiskGuard({ ...shared, start: setup.start }, image);
    const { marks } = this.#replica;
    this.#audit = new StateAuditor({ ...shared, self: this.#self, marks });
  }

  #newSessionClient(): SessionClient {
    return new SessionClient({
      raftId: this.#setup.identity.raftId,
      facts: this.#setup.facts,
      reports: () => this.#workerOutputs.reports(),
      clock: this.#clock,
      members: () => this.#memberSync.opening(),
      isConnected: (node) => this.#detector.isConnected(node),
      send: (to, message) => this.#sendMeasured(to, message),
    });
  }

  #measureVitals(): Vitals {
    const context = {
      subjects: () => this.#memberList.neighbours.subjects,
      isLost: (peer: NodeId) => this.#detector.lost.has(peer),
      send: (to: NodeId, message: NodeMessage) => this.#sendMeasured(to, message),
    };
    return new Vitals(context, this.#now);
  }

  #syncMembers(): MemberSync {
    return new MemberSync({
      self: this.#self,
      identity: this.#setup.identity,
      memberList: this.#memberList,
      editions: this.#editions,
      replica: this.#replica,
      isConnected: (node) => this.#detector.isConnected(node),
      send: (to, message) => this.#send(to, message),
      effect: (effect) => void this.#effects.push(effect),
    });
  }

  #findLeftovers(): Leftovers {
    return new Leftovers({
      identity: this.#setup.identity,
      addresses: () => this.#setup.facts.addresses,
      memberSync: this.#memberSync,
      note: (text) => this.#effects.push({ kind: "note", text }),
    });
  }

  /**
   * Handles everything that has happened since the last call, in order. The consequences of all
   * inputs are worked out together, so that entries that were proposed together share a message and
   * a disk write. The caller performs the returned effects in order. If `now` is earlier than in a
   * previous call, the latest time so far is used.
   */
  handle(inputs: readonly NodeInput[], now: Millis): Effect[] {
    this.#now = Math.max(this.#now, now);
    this.#effects = [];
    const released: Parameters<Replica["take"]>[0] = [];
    for (const input of inputs) {
      if (input.kind === "persisted") {
        this.#replica.persisted(input.write, released);
        this.#workerOutputs.persisted(input.write, this.#now);
      } else {
        this.#dispatch(input);
      }
    }
    this.#settle(released);
    return this.#effects;
  }

  /** The peers whose links are being measured closely. */
  get watchedPeers(): readonly NodeId[] {
    return this.#vitals.watched(this.#now);
  }

  /** The members that this node knows. */
  get memberList(): MemberList {
    return this.#memberList;
  }

  /** Whether the member list may lack members, because the manager has sent only an excerpt. */
  get lacksMembers(): boolean {
    return this.#memberSync.isPartial;
  }

  get isManager(): boolean {
    return this.#role.isManager;
  }

  /** Whether this node is confined to its own tasks. */
  get isWorker(): boolean {
    return this.#memberList.isWorker;
  }

  get holdsLog(): boolean {
    return this.#replica.holdsLog && !this.#memberList.isWithoutLog;
  }

  /** The node that manages, as far as this node knows. */
  get manager(): NodeId | null {
    if (this.isManager) return this.#self;
    return this.#leader() ?? this.#session.manager;
  }

  /** The level of what this node may send. It is never below `OLDEST_SHARED_LEVEL`. */
  get featureLevel(): number {
    return Math.max(this.#replica.state.featureLevel, this.#session.featureLevel);
  }

  /** False after a start, while `featureLevel` may be lower than the cluster's. */
  get knowsFeatureLevel(): boolean {
    return this.#session.knowsFeatureLevel || this.featureLevel === FEATURE_LEVEL;
  }

  /** Whether the cluster is known to work at a shared level. A session at a lower one is fatal. */
  get isAtSharedLevel(): boolean {
    return (
      this.#session.manager !== null || this.#replica.state.featureLevel >= OLDEST_SHARED_LEVEL
    );
  }

  /** What the manager has last said about this node's keys. Null if it has said nothing. */
  get keyOrders(): KeyOrders | null {
    return this.#session.keyOrders;
  }

  /** The events after the log index `index` that are still in memory, oldest first. */
  eventsSince(index: number): readonly StateEvent[] {
    return this.#events.since(index);
  }

  local(): LocalView {
    const date = dateOf(this.timeMs, this.#clock);
    return localView(this.#replica, this.#setup, this, this.#session.silentMs(this.#now), date);
  }

  /** The last usage that this node has heard of a node, or has measured itself. */
  usageOf(node: NodeId): { readonly usage: Measured["usage"]; readonly ageMs: Millis } | null {
    const heard = this.#role.usage(node) ?? this.#digests.usage(node);
    return heard && { usage: heard.usage, ageMs: this.#now - heard.atMs };
  }

  /** The cluster's date, as far as this node knows it. */
  get dateMs(): number {
    return this.timeMs + this.#clock.dateOffsetMs;
  }

  /** The time by the cluster clock, as far as this node knows it. */
  get timeMs(): Millis {
    return this.#clock.at(this.#now);
  }

  /** This node's copy of the log and of the state, for callers that only read it. */
  get replica(): Replica {
    return this.#replica;
  }

  get worker(): Worker {
    return this.#worker;
  }

  /** Whether an announced restart should still wait for the manager's answer. */
  get awaitsRestartLease(): boolean {
    return this.#session.awaitsRestartLease && (this.manager !== null || this.#worker.needsLease);
  }

  /** Whether the machine shuts down, and no task needs this process any longer. */
  get hasStoppedTasks(): boolean {
    return this.#machine.isOver;
  }

  /** Returns the task's container while its stop may wait for open requests, and otherwise null. */
  drainable(task: TaskId): Drainable | null {
    return this.#worker.drainable(task, this.#machine.isStopping);
  }

  #dispatch(input: Exclude<NodeInput, { kind: "persisted" }>): void {
    switch (input.kind) {
      case "tick":
        return this.#tick();
      case "message":
        this.#detector.heard(input.from, this.#now);
        if (this.authority.allows(input.from, input.message))
          this.#message(input.from, input.message);
        return;
      case "peer-up":
        return this.#peerUp(input.peer);
      case "peer-lost":
        return this.#peerLost(input.peer);
      case "copy":
        return this.diskGuard.isCopy(input.by, input.address);
      case "dialable":
        return this.#detector.dialable(input.peer, input.dialable);
      case "request":
        return this.#request(input.id, input.request, input.timeoutMs);
      case "engine-listed":
      case "container":
      case "pulling":
      case "step-done":
        return this.#onEngine(input);
      case "snapshot-saved":
        this.#replica.saved(input.meta, this.#clock.at(this.#now));
        return;
      case "snapshot-fetched":
        this.#replica.fetched(input.meta, input.state, this.#clock.at(this.#now));
        this.#clock.applied(this.#replica.state, this.#now);
        this.#lostTasks.restored(this.#now);
        return;
      case "transfer":
        this.#replica.transferLeadership();
        return;
      case "restarting":
        return this.#announceRestart();
      case "usage":
        this.#digests.measured(input.usage, this.#worker.live(), this.#now);
        return;
      case "vitals":
        return this.#vitals.measured(input.sample, this.#digests.usageOf(this.#self), this.#now);
      case "gossip":
        this.#digests.heard(input.from, input.digest, this.#now);
        return;
      case "date-set":
        return this.#clock.dateSet(input.leadMs);
      case "new-facts":
        this.#setup = { ...this.#setup, facts: this.#session.changed(input.facts, this.#now) };
        return;
      case "known-members":
        this.#memberSync.onKnownMembers(input.by, input.knownMembers, this.#now);
        return;
      case "removed":
        // While there is a session, only the manager may tell this node that it was removed.
        if (this.#session.manager === null && this.authority.allows(input.by, input))
          this.#stopAsRemoved(false);
        return;
      case "ingress-surveyed":
        return this.#role.surveyed(input.report);
      case "sealing-step":
        return this.#role.takeStep(input.command, this.#now);
      case "overlay-applied":
        return this.#session.overlayApplied(input.revision);
      case "data-report":
        return this.#session.dataReported(input.report);
      case "resume":
        return;
    }
  }

  #announceRestart(): void {
    this.#session.askRestartLease();
    this.#detector.announceRestart();
  }

  #onEngine(input: EngineInput): void {
    if (this.#machine.isStopping) this.#machine.fromEngine(input);
    else this.#workerOutputs.perform(this.#fromEngine(input));
  }

  #fromEngine(input: EngineInput): WorkerOutput {
    switch (input.kind) {
      case "engine-listed":
        return this.#worker.listed(input.statuses, this.#now, this.#leftovers.listed(input.others));
      case "container":
        return this.#worker.observed(input.status, this.#now);
      case "pulling":
        return this.#worker.pulling(input.task, input.text, this.#now);
      case "step-done":
        return this.#worker.stepDone(input.task, input.step, input.outcome, this.#now);
    }
  }

  #tick(): void {
    this.diskGuard.tick();
    if (this.isWorker && this.#memberList.index > this.#replica.raft.commitIndex)
      this.#replica.erase();
    this.#replica.tick(this.#now - this.#lastTickMs > LATE_TICK_MS);
    this.#lastTickMs = this.#now;
    this.#requests.tick(this.#now);
    this.#detector.tick(this.isManager || this.#session.manager !== null, this.#now);
    this.#vitals.tick(this.#now);
    this.#role.tick(this.#now);
    const askable = this.#memberList.others(this.#memberSync.possibleVoters);
    const beat = { usage: this.#digests.usageOf(this.#self), needsLease: this.#worker.needsLease };
    this.#firstTickMs ??= this.#now;
    // First see which containers run. What the earlier process reported may no longer be true.
    if (this.#worker.isListed || this.#now - this.#firstTickMs >= LIST_PATIENCE_MS)
      this.#session.tick(this.#leader(), askable, beat, this.#now);
    this.#workerOutputs.tick(this.#now);
    // With a part of the list, a node would gossip as often as in a small cluster.
    const { isPartial } = this.#memberSync;
    const digest = isPartial ? null : this.#digests.due(this.#memberList.members, this.#now);
    if (digest !== null) this.#effects.push({ kind: "gossip", digest });
    if (this.#memberList.tick(this.#now)) {
      this.#effects.push(this.#memberList.effect());
      this.#inherit();
    }
    this.#memberSync.tick(this.#session.manager !== null, this.#now);
    this.#fetchMembers();
    this.#audit.tick(this.holdsLog ? this.manager : null, this.#now);
    if (this.#setup.facts.isShuttingDown === true)
      this.#machine.tick(this.#worker, this.#session.silentMs(this.#now), this.#now);
    this.#shutdown.tick(this.#worker.isIdle, this.#replica.diskHungMs, this.#now);
  }

  #fetchMembers(): void {
    const { manager } = this.#session;
    if (manager === null || !this.#memberSync.isPartial) return;
    if (this.#mayHaveLeftovers()) this.#demandAllMembers();
    else this.#memberSync.askForEdition(manager, this.#now);
  }

  /** Only the whole member list tells which containers must end before a task starts here. */
  #mayHaveLeftovers(): boolean {
    return !this.#worker.isListed || this.#leftovers.hasCandidates;
  }

  #demandAllMembers(): void {
    this.#memberSync.demandAll();
    this.#session.reopen(this.#now);
  }

  #peerUp(peer: NodeId): void {
    this.#detector.peerUp(peer, this.#now);
    this.#vitals.connectionChanged(peer);
    this.diskGuard.peerUp(peer);
    this.#digests.peerUp(this.#now);
  }

  #peerLost(peer: NodeId): void {
    this.#detector.peerLost(peer, this.#now);
    this.#vitals.connectionChanged(peer);
    const member = this.#memberList.find(peer);
    if (member !== undefined) this.#replica.raft.peerLost(member.raftId);
    this.#role.peerLost(peer, this.#now);
    this.#session.peerLost(peer);
  }

  /**
   * The node that leads, as far as this node's Raft knows; null if Raft knows none or this node
   * does not hold the log.
   */
  #leader(): NodeId | null {
    if (!this.holdsLog) return null;
    const { raft, raftId } = this.#replica;
    return raft.leader === raftId ? this.#self : this.#memberList.nodeOf(raft.leader);
  }

  #request(id: number, request: Request, timeoutMs: number): void {
    // Only the manager limits an answer to the rights of a token.
    if (request.kind !== "read" || !request.stale || request.token !== undefined) {
      this.#requests.submit(id, request, timeoutMs, this.#now);
      return;
    }
    const response = staleAnswer(request.query, {
      setup: this.#setup,
      memberList: this.#memberList,
      replica: this.#replica,
      clock: this.#clock,
      detector: this.#detector,
      digests: this.#digests,
      manager: this.manager,
      now: this.#now,
    });
    this.#effects.push({ kind: "reply", id, response });
  }

  /** Only probes and the session are measured, so that requests and Raft pay nothing for it. */
  #sendMeasured(to: NodeId, message: NodeMessage): void {
    this.#send(to, this.#vitals.sending(to, message, this.#now));
  }

  #send(to: NodeId, message: NodeMessage): void {
    if (to === this.#self) this.#inbox.push(message);
    else this.#effects.push({ kind: "send", to, message });
  }

  #message(from: NodeId, message: NodeMessage): void {
    if (isDetectorMessage(message)) {
      this.#vitals.received(from, message, this.#now);
      return this.#detector.message(from, message, this.#now);
    }
    if (isDiskMessage(message)) return this.diskGuard.message(from, message);
    if (isWorkerMessage(message)) return this.#role.onWorkerMessage(from, message, this.#now);
    if (isManagerMessage(message)) {
      this.#vitals.received(from, message, this.#now);
      return this.#onManagerMessage(message);
    }
    switch (message.kind) {
      case "raft":
        this.#raft(from, message);
        return;
      case "state-mark":
      case "state-differs":
        this.#audit.heard(from, message, this.manager);
        return;
      case "edition-request": {
        const reply = this.#editions.reply(from, message, this.#now);
        if (reply !== null) this.#send(from, reply);
        return;
      }
      case "edition-reply":
        if (!this.#memberSync.onEdition(from, message, this.#now) && from === this.#session.manager)
          this.#demandAllMembers();
        return;
      case "forward":
        this.#role.request({ from, ...message }, this.#now);
        return;
      case "forwarded":
        this.#memberList.hearIndex(indexOf(message.outcome));
        this.#requests.forwarded(message.id, message.outcome, this.#now);
        return;
    }
  }

  #raft(from: NodeId, { clusterId, disk, message }: Extract<NodeMessage, { kind: "raft" }>): void {
    const isOurs =
      clusterId === this.#setup.identity.clusterId && message.to === this.#replica.raftId;
    if (!isOurs || !this.#memberList.maySpeakAs(from, message.from)) return;
    // A promoted node waits for its secrets. Before, it could erase the log again, or lead without.
    if (this.#memberList.secrets.memberKey !== undefined && !this.#replica.holdsLog) return;
    this.#memberList.learnRoute(message.from, from);
    if (!this.diskGuard.mayTalk(from)) return;
    if (!this.diskGuard.accepts(from, message.from, disk)) return;
    this.#replica.step(message);
  }

  #onManagerMessage(m: ManagerMessage): void {
    switch (m.kind) {
      case "session-update": {
        const update = this.#session.accept(m, this.#now);
        if (update === null) return;
        this.#memberList.hearIndex(update.index);
        if (this.#shutdown.checkManagerLevel(update.featureLevel, this.#setup.facts)) return;
        const { members } = update;
        if (members?.excerpt && (this.#mayHaveLeftovers() || this.#memberSync.wouldShrink(members)))
          return this.#demandAllMembers();
        const wasWorker = this.isWorker;
        this.#memberSync.onUpdate(update, this.#now);
        if (wasWorker && !this.isWorker) this.#session.repeatFacts();
        this.#inherit();
        this.#effects.push(
          ...this.#session.overlayEffects(update),
          ...this.#session.dataEffects(update),
        );
        this.#machine.ordered(update, this.#setup.facts.bootId, this.#now);
        const { full, tasks } = update;
        if (tasks !== undefined)
          this.#workerOutputs.perform(this.#worker.assign({ full, ...tasks }, this.#now));
        return;
      }
      case "session-refused":
        if (this.#session.isCurrent(m.session)) this.#memberSync.onHint(m.manager, this.#now);
        this.#session.refused(m.session, m.manager?.id ?? null, this.#now);
        return;
      case "session-removed":
        if (this.#session.isCurrent(m.session)) this.#stopAsRemoved(m.left);
        return;
      case "session-beat-reply":
        this.#memberList.hearIndex(m.index);
        this.#session.heard(m.session, this.#now);
        // The manager's own clock is the cluster clock, so a late answer of an earlier manager must
        // not change it.
        if (!this.isManager) this.#clock.told(m, this.#now);
        return;
      case "session-lease":
        return this.#onLease(m);
      case "session-reports-ack":
        this.#session.acknowledged(m.session, m.batch, this.#now);
        return;
    }
  }

  #onLease({
    session,
    lease,
    restartTasks,
  }: Extract<NodeMessage, { kind: "session-lease" }>): void {
    const untilMs = restartTasks
      ? this.#session.leasedForRestart(session, lease)
      : this.#session.leased(session, lease);
    if (untilMs !== null)
      this.#workerOutputs.perform(this.#worker.lease(untilMs, this.#now, restartTasks));
  }

  /** Ends the containers whose nodes are no longer members, as far as this node knows by now. */
  #inherit(): void {
    const leftovers = this.#leftovers.take();
    if (leftovers.length > 0)
      this.#workerOutputs.perform(this.#worker.inherit(leftovers, this.#now));
  }

  /** Stops this node's tasks, because it is no longer a member. The process ends afterwards. */
  #stopAsRemoved(hasLeft: boolean): void {
    // A new manager may not know that this node left on request, so also check this node's own copy
    // of the state.
    const left = hasLeft || this.#replica.state.nodes.get(this.#self)?.leaving === true;
    this.#shutdown.removed(left, this.#now);
    this.#effects.push(...this.#session.dataEffects({ full: true }));
    this.#workerOutputs.perform(
      this.#worker.assign({ full: true, upsert: [], remove: [] }, this.#now),
    );
  }

  /**
   * Works out everything that follows from the inputs. If that is too much for one call, adds a
   * `yield` effect.
   */
  #settle(released: Parameters<Replica["take"]>[0]): void {
    let messages = released;
    for (;;) {
      const output = this.#replica.take(messages);
      messages = [];
      for (const message of output.messages) this.#sendRaft(message);
      if (output.persist !== null) {
        this.#effects.push({ kind: "persist", ...output.persist });
        this.#workerOutputs.writing(output.persist);
      }
      if (output.save !== null) this.#effects.push({ kind: "save-snapshot", ...output.save });
      const { snapshotOffer } = output;
      const from = snapshotOffer === null ? null : this.#memberList.nodeOf(snapshotOffer.from);
      if (snapshotOffer !== null && from !== null)
        this.#effects.push({ kind: "fetch-snapshot", from, id: snapshotOffer.id });
      this.#applied(output.applied);
      const hasUpdates = this.#role.settle(output, this.#now);
      this.#requests.flush(this.manager, this.#now);
      const { applied, persist, hasMore } = output;
      const isSettled = this.#inbox.length === 0 && applied.length === 0 && persist === null;
      if (hasMore || (isSettled && hasUpdates)) this.#effects.push({ kind: "yield" });
      if (hasMore || isSettled) return;
      for (const message of this.#inbox.splice(0)) this.#message(this.#self, message);
    }
  }

  #sendRaft(message: Extract<NodeMessage, { kind: "raft" }>["message"]): void {
    const to = this.#memberList.nodeOf(message.to);
    if (to === null || this.#memberList.find(to)?.isWorker === true) return;
    if (!this.diskGuard.mayTalk(to)) return;
    const { clusterId } = this.#setup.identity;
    this.#send(to, { kind: "raft", clusterId, disk: this.diskGuard.position, message });
  }

  #applied(entries: readonly AppliedEntry[]): void {
    const events = entries.flatMap((entry) => entry.events);
    if (events.length > 0) {
      this.#events.add(events);
      this.#effects.push({ kind: "events", events });
    }
    const { state } = this.#replica;
    this.#lostTasks.applied(events, state, this.#now);
    if (entries.length > 0) this.#clock.applied(state, this.#now);
    this.#shutdown.checkFeatureLevel(state.featureLevel, this.#setup.facts);
    this.#memberSync.onApplied(this.#now);
  }
}
