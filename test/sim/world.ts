import { DataDrill } from "./data-drill.ts";
import type { Fault } from "../../lib/errors.ts";
import { Prng } from "../../lib/prng.ts";
import { bootstrap } from "../../node/core/bootstrap.ts";
import type { Effect, NodeInput } from "../../node/core/effect.ts";
import type { Response } from "../../node/core/request.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import { type NodeId, nodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { factsOf } from "./facts.ts";
import { ClockFaults } from "./clocks.ts";
import { Checkers } from "./checkers.ts";
import { drainOnPickyEngines } from "./drain-drill.ts";
import { judgeRelease } from "./answers-drill.ts";
import { updateWithCanary } from "./canary-drill.ts";
import { updateLateStarters } from "./late-drill.ts";
import { updateBehindProxy } from "./proxy-drill.ts";
import { restartLeased } from "./restart-drill.ts";
import { Drills } from "./drills.ts";
import { troubleEngines } from "./engine-faults.ts";
import { EventQueue } from "./event-queue.ts";
import type { SimDisk } from "./disk.ts";
import { Faults } from "./faults.ts";
import { devicesOf } from "./devices.ts";
import { RareFaults } from "./rare-faults.ts";
import type { HostWorld } from "./host-world.ts";
import { SimHost } from "./host.ts";
import { NO_WRITE } from "../../node/core/ports/disk.ts";
import { FEATURE_LEVEL, OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import { SimNetwork } from "./network.ts";
import type { SimOptions } from "./options.ts";
import { convergence, SLOW_ROLLOUT } from "./convergence.ts";
import { PROGRESS_DEADLINE_MS } from "../../state/jobs/first-start.ts";
import { restartLostSteps } from "./lost-steps.ts";
import { runCommands } from "./commands.ts";
import { checkOnce, StartCount, submitBilling } from "./once.ts";
import { DataCheck, oldData } from "./data-check.ts";
import { checkPaths, submitPaths } from "./paths.ts";
import { HealthWatch } from "./health-check.ts";
import { Registers } from "./registers.ts";
import { Violation } from "./violation.ts";
import { Workers } from "./workers.ts";
import { Workload } from "./workload.ts";
import { LineageDrill } from "./lineage-drill.ts";
import { MirrorDrill } from "./mirror-drill.ts";
import { ReplicaDrill } from "./replica-drill.ts";
import { SickDrill } from "./sick-drill.ts";
import { Sicknesses } from "./sickness.ts";

const CLUSTER = "simulatedcluster";
const SECRETS = { clusterId: CLUSTER, joinSecret: "secret", memberSecret: "member" };
/** The longest time that a fault of a single node lasts. */
const STORM_MS = 7_500;
const CLONE_LIFE = 1_000;
const START_MS = 1_700_000_000_000;

export interface RunResult {
  readonly events: number;
  readonly faults: Readonly<Record<string, number>>;
  readonly acknowledged: number;
  readonly reads: number;
  readonly unknown: number;
  readonly applied: number;
  readonly traceHash: string;
}

/**
 * Simulates a whole cluster in one process and in virtual time. The seed determines everything that
 * happens.
 */
export class SimWorld implements HostWorld {
  readonly queue: EventQueue = new EventQueue(START_MS);
  readonly options: SimOptions;
  readonly network: SimNetwork;
  readonly hosts: Map<NodeId, SimHost> = new Map();
  readonly #prng: Prng;
  readonly #checkers: Checkers;
  readonly #workload: Workload;
  readonly #registers: Registers;
  readonly #storm: Faults;
  readonly #rare: RareFaults;
  readonly #drills: Drills;
  readonly #workers: Workers;
  /** A second machine with the id and an old disk of one of the hosts. */
  #clone: SimHost | null = null;
  /** Disks that were wiped, or removed with their nodes. */
  readonly #lost: SimDisk[] = [];
  readonly #log: ((line: string) => void) | null;
  readonly #faults: Map<string, number> = new Map();
  readonly #sessions: Map<NodeId, number> = new Map();
  faultsOn = true;
  #grown = 0;
  #joins = 0;
  #trace = 0;
  readonly #data: DataCheck = new DataCheck();
  readonly #starts: StartCount = new StartCount();
  readonly #health: HealthWatch = new HealthWatch();
  #events = 0;

  constructor(options: SimOptions, log: ((line: string) => void) | null) {
    this.options = options;
    this.#log = log;
    this.#prng = new Prng(options.seed ^ 0x5eed);
    this.network = new SimNetwork(this.#prng.fork(), options);
    this.#checkers = new Checkers(this.hosts, this.#lost);
    this.#workload = new Workload(this.#prng.fork(), () => this.#registers.areMade, options);
    this.#registers = new Registers(this.#prng.fork(), options.repeatPerMille === 0);
    this.#storm = new Faults(this, this.#prng.fork());
    this.#rare = new RareFaults(this, new Prng(options.seed ^ 0x7a7e), this.#storm);
    this.#drills = new Drills(this, this.#prng.fork(), this.#registers);
    this.#workers = new Workers(this);
  }

  /**
   * Runs the safety phase and then the liveness phase. Throws a Violation if an invariant does not
   * hold.
   */
  run(): RunResult {
    this.#founding();
    const sicknesses = new Sicknesses(this);
    if (this.options.hasVitals) sicknesses.begin();
    this.#storm.begin();
    this.#rare.begin();
    this.#workers.begin();
    new ClockFaults(this, new Prng(this.options.seed ^ 0xc10c)).begin();
    troubleEngines(this);
    submitBilling(this);
    submitPaths(this);
    runCommands(this);
    this.#askLater();
    this.until(START_MS + this.options.safetyMs);
    this.#heal();
    this.#workers.promoteAll();
    this.#converge();
    if (this.options.drill !== null) {
      // Wait until the last faults of single nodes have ended by themselves.
      this.until(this.queue.nowMs + STORM_MS);
      this.#drills.run(this.options.drill);
      this.#converge();
    }
    if (this.options.hasPickyEngines) {
      this.until(this.queue.nowMs + STORM_MS);
      drainOnPickyEngines(this);
      this.#converge();
    }
    if (this.options.hasOverlay && this.options.hasProxy) {
      this.until(this.queue.nowMs + STORM_MS);
      updateBehindProxy(this);
      this.#converge();
    }
    if (this.options.hasOverlay && this.options.hasCanary) {
      this.until(this.queue.nowMs + STORM_MS);
      updateWithCanary(this);
      this.#converge();
    }
    if (this.#workers.drill()) this.#converge();
    if (this.options.losesFolder && this.#loseFolder()) this.#converge();
    if (this.options.hasPaths && checkPaths(this)) this.#converge();
    this.#verify();
    if (this.options.movesData) new DataDrill(this).run();
    if (this.options.hasReplicas && new ReplicaDrill(this).run()) this.#checkers.replay();
    if (this.options.spoilsData && new LineageDrill(this).run()) this.#checkers.replay();
    // The drills of data keep watching the machines, and know only their own jobs.
    const hasDisks = this.options.movesData || this.options.spoilsData;
    if (this.options.hasReleases && !hasDisks) {
      this.until(this.queue.nowMs + STORM_MS);
      updateLateStarters(this, () => void this.#checkers.replay());
    }
    if (this.options.announcesRestart && !hasDisks) {
      this.until(this.queue.nowMs + STORM_MS);
      if (restartLeased(this)) this.#checkers.replay();
    }
    if (this.options.hasVitals && !hasDisks) {
      new SickDrill(this, sicknesses).run();
      this.#checkers.replay();
    }
    // It enables the ingress, whose surveys no later drill would deliver.
    if (this.options.hasOverlay && this.options.judgesRelease && !hasDisks) {
      this.until(this.queue.nowMs + STORM_MS);
      judgeRelease(this);
      this.#checkers.replay();
    }
    const hasIngress = this.options.hasOverlay && this.options.judgesRelease;
    if (this.options.mirrorsData && !hasIngress && new MirrorDrill(this).run())
      this.#checkers.replay();
    return {
      events: this.#events,
      faults: Object.fromEntries(this.#faults),
      acknowledged: this.#workload.acknowledged + this.#registers.acknowledged,
      reads: this.#workload.reads + this.#registers.reads,
      unknown: this.#workload.unknown + this.#registers.unknown,
      applied: this.#checkers.appliedLast,
      traceHash: (this.#trace >>> 0).toString(16).padStart(8, "0"),
    };
  }

  /** The number of the last session that a host opened with another node; 0 if there is none. */
  sessionOf(id: NodeId): number {
    return this.#sessions.get(id) ?? 0;
  }

  sending(from: SimHost, { to, message }: Extract<Effect, { kind: "send" }>): void {
    if (from === this.#clone) return;
    this.#workers.sending(from, to, message);
    if (message.kind === "session-open") this.#sessions.set(from.id, message.session);
    if (message.kind === "edition-reply" && message.members !== null) this.count("edition sent");
    if (message.kind !== "raft") return;
    this.#checkers.sending(from, message.message);
  }

  handled(host: SimHost, inputs: readonly NodeInput[], effects: readonly Effect[]): void {
    this.#events += inputs.length;
    if (host === this.#clone) return;
    for (const input of inputs) this.#note(host.id, input, effects);
    this.#checkers.handled(host, inputs, effects);
    this.#health.handled(host, effects, this.hosts, this.queue.nowMs);
    if (inputs.some(({ kind }) => kind === "tick" || kind === "container")) {
      checkOnce(this.hosts);
      this.#starts.check(this.hosts);
      this.#data.check(this.hosts);
    }
    if (!this.faultsOn) return;
    this.#storm.watch(host);
    this.#rare.watch(host);
  }

  #note(id: NodeId, input: NodeInput, effects: readonly Effect[]): void {
    const label = input.kind === "message" ? messageLabel(input) : input.kind;
    const line = `${this.queue.nowMs - START_MS} ${id} ${label} ${effects.length}`;
    let trace = this.#trace;
    for (let i = 0; i < line.length; i++) trace = (Math.imul(trace, 31) + line.charCodeAt(i)) | 0;
    this.#trace = trace;
    if (this.#log !== null && (input.kind !== "tick" || effects.length > 0)) this.#log(line);
  }

  say(text: string): void {
    this.#log?.(`${this.queue.nowMs - START_MS} ** ${text}`);
  }

  count(name: string): void {
    this.#faults.set(name, (this.#faults.get(name) ?? 0) + 1);
  }

  until(untilMs: number): void {
    while (this.queue.step(untilMs)) {
      // The step has run the event, so nothing is left to do here.
    }
  }

  #facts(n: number): NodeFacts {
    const { mixedLevels, featureLevel: common } = this.options;
    const featureLevel = mixedLevels
      ? this.#prng.between(OLDEST_SHARED_LEVEL, FEATURE_LEVEL)
      : common;
    return { ...factsOf(n), ...oldData(n, this.options), ...devicesOf(this.options), featureLevel };
  }

  #founding(): void {
    for (let n = 1; n <= this.options.nodes; n++) {
      const id = nodeId(`node-${n}`);
      this.hosts.set(id, new SimHost(this, this.#prng.fork(), id, this.#facts(n)));
    }
    this.#grown = this.options.nodes;
    const [first, ...others] = this.hosts.values();
    if (first === undefined) return;
    first.disk.submit(bootstrap(SECRETS, first.id, first.facts, first.now()));
    first.disk.sync();
    first.start();
    others.forEach((host, i) => {
      this.queue.after(200 + i * this.#prng.between(1, 1_500), () => this.#join(host, 0));
    });
  }

  /** Asks a running node to admit the host, as the join protocol does, until it is admitted. */
  #join(host: SimHost, attempt: number): void {
    const contacts = this.running().filter(({ isPaused }) => !isPaused);
    const contact = contacts.length === 0 ? undefined : this.#prng.pick(contacts);
    const again = (): void => this.queue.after(500, () => this.#join(host, attempt + 1));
    if (contact === undefined || this.network.isCut(host.id, contact.id)) {
      again();
      return;
    }
    let answered = false;
    const settle = (response: Response | null): void => {
      if (answered) return;
      answered = true;
      const admitted = response?.kind === "ok" ? admission(response.body) : null;
      if (admitted === null || contact.node === null) {
        const isTooOld = response?.kind === "refused" && response.fault.code === "too-old";
        if (isTooOld) host.facts = { ...host.facts, featureLevel: FEATURE_LEVEL };
        again();
        return;
      }
      if (!this.hosts.has(host.id)) return;
      const holders = contact.node.memberList.members.filter(({ holdsLog }) => holdsLog);
      const peers = holders.map((peer) => ({
        id: peer.id,
        raftId: peer.raftId,
        addresses: peer.addresses,
      }));
      const identity = {
        ...SECRETS,
        joinSecret,
        node: host.id,
        raftId: admitted,
        peers,
      };
      host.disk.submit({ ...NO_WRITE, identity });
      host.disk.sync();
      this.say(`${host.id} is admitted as ${admitted}`);
      this.#start(host);
    };
    const joinSecret = contact.node?.memberList.secrets.joinSecret ?? "";
    const { id: node, facts } = host;
    const command = { kind: "node-admit", node, facts, joinSecret, guessed: [] } as const;
    this.#joins += 1;
    const key = `join-${host.id}-${this.#joins}`;
    contact.request({ kind: "write", key, command }, 5_000, settle);
    // The asked node may crash before it replies.
    this.queue.after(6_000, () => settle(null));
  }

  /** Adds a machine that wants to join, with this feature level or a random one. */
  grow(featureLevel: number | null = null): void {
    this.#grown += 1;
    const id = nodeId(`node-${this.#grown}`);
    const facts = this.#facts(this.#grown);
    const host = new SimHost(this, this.#prng.fork(), id, {
      ...facts,
      featureLevel: featureLevel ?? facts.featureLevel,
    });
    this.hosts.set(id, host);
    this.say(`${id} is new`);
    this.#join(host, 0);
  }

  /** Loses the disk of a host. The machine joins again under the same name. */
  wipe(host: SimHost): void {
    this.crash(host, "wiped disk");
    this.#lost.push(host.disk);
    host.wipe();
    this.queue.after(this.#prng.between(50, 3_000), () => this.#join(host, 0));
  }

  /** Rolls a host's disk back to an older copy while the host is down. */
  goBack(host: SimHost, copy: SimDisk): void {
    this.say(`${host.id}'s disk goes back`);
    this.#lost.push(host.disk.goBack(copy));
    host.hasOldDisk = true;
  }

  /** Starts a clone of a host beside it, from a copy of its disk. */
  startClone(host: SimHost, copy: SimDisk): SimHost {
    this.say(`a clone of ${host.id} starts`);
    const clone = new SimHost(this, this.#prng.fork(), host.id, host.facts, {
      place: `clone of ${host.id}`,
    });
    clone.disk = copy;
    // The life is the id of a start. Real ids are random, so a clone never has its original's.
    clone.life = CLONE_LIFE;
    this.#clone = clone;
    clone.start();
    return clone;
  }

  /**
   * If two processes run as the same node, peers use the stream to the older process. So a clone
   * has streams only to peers that can't reach the original.
   */
  peerOf(from: SimHost, id: NodeId): SimHost | undefined {
    const host = this.hosts.get(id);
    const clone = this.#clone;
    if (clone?.id !== id || clone === from) return host;
    const isThere = host?.isUp === true && !this.network.isCut(from.place, host.place);
    return isThere && !this.network.isCut(host.place, from.place) ? host : clone;
  }

  /**
   * Loses the data folder of a machine for good. The machine joins again as a new node, and an
   * operator removes the old one. Returns false if the cluster can't spare a node.
   */
  #loseFolder(): boolean {
    const host = this.running().find(
      (candidate) => candidate.node?.isManager === false && this.#storm.mayWipe(candidate),
    );
    if (host === undefined) return false;
    this.say(`${host.id} loses its data folder`);
    this.count("lost folder");
    host.crash();
    this.hosts.delete(host.id);
    this.#lost.push(host.disk);
    for (const other of this.running()) other.deliver({ kind: "peer-lost", peer: host.id });
    this.queue.after(this.#prng.between(0, 20_000), () => this.#remove(host.id));
    this.#grown += 1;
    const { name, addresses } = factsOf(this.#grown);
    // With its old name and address, the machine replaces its node, unless the operator is faster.
    const facts = this.options.seed % 2 === 0 ? host.facts : { ...host.facts, name };
    // Sometimes the machine has another address now.
    const next = new SimHost(
      this,
      this.#prng.fork(),
      nodeId(`node-${this.#grown}`),
      this.#prng.chance(500) ? facts : { ...facts, addresses },
      { before: host },
    );
    this.hosts.set(next.id, next);
    this.queue.after(this.#prng.between(50, 20_000), () => this.#join(next, 0));
    return true;
  }

  /** Removes a node from the cluster, as an operator does. Retries until the removal succeeds. */
  #remove(node: NodeId): void {
    const manager = this.running().find((host) => host.node?.isManager === true);
    if (manager?.node?.replica.state.nodes.has(node) === false) return;
    this.#joins += 1;
    const command = { kind: "node-remove", node, force: true } as const;
    manager?.request({ kind: "write", key: `rm-${this.#joins}`, command }, 5_000, () => {});
    this.queue.after(5_000, () => this.#remove(node));
  }

  /** Cuts a host off from all others, in both directions. */
  isolate({ id }: SimHost): void {
    for (const other of this.hosts.values()) {
      if (other.id === id) continue;
      this.network.cut(id, other.id);
      this.network.cut(other.id, id);
    }
  }

  /**
   * Called when a node has ended by itself. Either it was removed, or it is too old and is upgraded
   * now.
   */
  stopped(host: SimHost, reason: Fault): void {
    this.say(`${host.place} stops: ${reason.message}`);
    if (host === this.#clone) {
      host.crash();
      this.#clone = null;
      return;
    }
    if (reason.code === "data-damaged" && host.hasOldDisk) {
      this.wipe(host);
      return;
    }
    if (reason.code === "too-old") {
      host.facts = { ...host.facts, featureLevel: FEATURE_LEVEL };
      this.crash(host, "too old");
      return;
    }
    if (reason.code !== "removed") throw new Error(`${host.id} stopped: ${reason.message}`);
    const running = (host.engine?.running() ?? []).filter((task) => !host.link.hides(task));
    if (running.length > 0) {
      throw new Violation(
        "no orphans",
        `${host.id} was removed and still runs ${running.join(", ")}`,
      );
    }
    host.crash();
    this.hosts.delete(host.id);
    this.#lost.push(host.disk);
  }

  running(): SimHost[] {
    return [...this.hosts.values()].filter(({ isUp }) => isUp);
  }

  /** Crashes a node, which starts again after `awayMs` or a random time. */
  crash(host: SimHost, why: string, awayMs: number = this.#prng.between(50, 6_000)): void {
    this.count(why);
    this.say(`${host.id} ends: ${why}`);
    host.crash();
    for (const other of this.running()) {
      if (this.network.isCut(host.id, other.id)) continue;
      this.queue.after(this.#prng.between(1, 15), () => {
        other.deliver({ kind: "peer-lost", peer: host.id });
        // A real network would connect again to a node that is already back.
        if (host.isUp) other.deliver({ kind: "peer-up", peer: host.id });
      });
    }
    const { life } = host;
    // A drill may start the node early. This timer must not then shorten its next absence.
    this.queue.after(awayMs, () => {
      if (host.life === life) this.#restart(host);
    });
  }

  #restart(host: SimHost): void {
    // A host that was removed, or has lost its folder, is no longer among the hosts.
    if (host.isUp || host.disk.durable.identity === null || !this.hosts.has(host.id)) return;
    this.say(`${host.id} restarts`);
    this.#start(host);
  }

  #start(host: SimHost): void {
    host.start();
    for (const other of this.running()) {
      if (other === host) continue;
      other.deliver({ kind: "peer-up", peer: host.id });
      host.deliver({ kind: "peer-up", peer: other.id });
    }
  }

  #askLater(): void {
    this.queue.after(this.#prng.between(1, 2 * this.options.requestEveryMs), () => {
      if (!this.faultsOn) return;
      const up = this.running();
      if (up.length > 0) this.ask(null);
      this.#askLater();
    });
  }

  /**
   * Sends the next request of a user to the node `asked`, or to any running node if `asked` is
   * null.
   */
  ask(asked: SimHost | null): void {
    const source = this.#prng.chance(500) ? this.#workload : this.#registers;
    const { request, done } = source.next(this.hosts);
    // Some users have a short timeout, so more of their requests end without a result.
    const mostMs = this.#prng.chance(300) ? 1_500 : 10_000;
    const host = asked ?? this.#prng.pick(this.running());
    host.request(request, this.#prng.between(300, mostMs), done);
  }

  #heal(): void {
    this.say("all faults end");
    this.faultsOn = false;
    this.network.heal();
    for (const host of this.hosts.values()) {
      host.resume();
      host.stalledUntilMs = 0;
    }
    this.restartAll();
  }

  restartAll(): void {
    for (const host of this.hosts.values()) this.#restart(host);
  }

  #converge(): void {
    const deadlineMs = this.queue.nowMs + this.options.livenessMs;
    let missing = "convergence was never checked";
    let extraMs = 0;
    while (this.queue.nowMs < deadlineMs + extraMs) {
      if (missing.endsWith(SLOW_ROLLOUT)) extraMs = Math.min(extraMs + 500, PROGRESS_DEADLINE_MS);
      this.until(this.queue.nowMs + 500);
      missing = convergence(this.hosts) ?? "";
      if (missing === "") break;
      restartLostSteps(this);
    }
    if (missing !== "") throw new Violation("liveness", missing);
  }

  #verify(): void {
    const manager = this.running().find(({ node }) => node?.isManager === true);
    const state = manager?.node?.replica.state;
    const { values, keys } = this.#checkers.replay();
    this.#registers.check(values, keys);
    this.#workload.check(state);
    const live = [...(state?.tasks.values() ?? [])].filter((task) => !isTerminal(task.state));
    this.say(`converged with ${live.length} live tasks`);
  }
}

function messageLabel(input: Extract<NodeInput, { kind: "message" }>): string {
  const { message, from } = input;
  if (message.kind !== "raft") return `${message.kind} from ${from}`;
  return `${message.message.kind}/${message.message.term} from ${from}`;
}

function admission(body: unknown): number | null {
  const raftId = typeof body === "object" && body !== null ? Reflect.get(body, "raftId") : null;
  return typeof raftId === "number" && raftId > 0 ? raftId : null;
}
