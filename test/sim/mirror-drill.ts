import { present } from "../../lib/assert.ts";
import { Prng } from "../../lib/prng.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { setOf } from "../../state/data/mirror-sets.ts";
import { isInPlace, type MirrorSet, openOperations } from "../../state/data/records.ts";
import type { NodeId } from "../../state/ids.ts";
import { snapshotsOf } from "../../state/job-snapshots/snapshots.ts";
import { convergence } from "./convergence.ts";
import { placeOf } from "./data-content.ts";
import { FAULTS, LOSSES, MirrorFaults, RUINS } from "./mirror-faults.ts";
import { STEP_MS } from "./mirror-keeper.ts";
import { liveKey, MirrorLedger, type Write } from "./mirror-ledger.ts";
import { MirrorMachine, type MirrorWorld, SHOP } from "./mirror-machine.ts";
import { MirrorUser, ORDERS } from "./mirror-user.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const STORM_MS = 90_000;
/** After one loss, writes go on within this time, even with the slowest links and disks. */
const FAILOVER_MS = 40_000;
/** Longer than any lease. */
const UNMANAGED_MS = 40_000;
/** A failed move into a set or out of it is repeated after five minutes. */
const SETTLE_MS = 420_000;

/**
 * Runs a job with `mirror`. First one thing fails at a time, and writes must go on. Then faults
 * overlap while a user moves, drains, deploys and restores, and no confirmed write may be lost.
 */
export class MirrorDrill {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #ledger = new MirrorLedger();
  readonly #machines: Map<NodeId, MirrorMachine> = new Map();
  readonly #faults: MirrorFaults;
  readonly #user: MirrorUser;
  /** The states of sets and operations that the drill has seen. */
  readonly #seen: Set<string> = new Set();
  #seenIndex = 0;
  /** What the data has left in its usual place when it first moved into the mirror. */
  readonly #originals: Map<MirrorMachine, Write> = new Map();
  readonly #around: MirrorWorld;
  #newest: ClusterState | null = null;

  constructor(world: SimWorld) {
    const prng = new Prng(world.options.seed ^ 0x3144);
    [this.#world, this.#prng, this.#user] = [world, prng, new MirrorUser(world, prng)];
    // The log may drop the record of a lost task while its container is still stopping.
    const lastStates = new Map<string, string>();
    const isLost: MirrorWorld["isLost"] = (task) => {
      const state = this.#state.tasks.get(task)?.state;
      if (state !== undefined) lastStates.set(task, state);
      return lastStates.get(task) === "lost";
    };
    this.#around = { world, prng, ledger: this.#ledger, machines: this.#machines, isLost };
    this.#faults = new MirrorFaults(this.#around);
  }

  /** Returns false if the cluster cannot mirror data. */
  run(): boolean {
    const [world, prng, { nodes, featureLevel }] = [this.#world, this.#prng, this.#state];
    const able = [...nodes.values()].filter(({ leaving, mayWork }) => mayWork && !leaving);
    if (featureLevel < 5 || able.length < Math.max(3, nodes.size) || nodes.size > 9) return false;
    for (const host of world.running())
      if (nodes.has(host.id)) this.#machines.set(host.id, new MirrorMachine(host, this.#around));
    this.#settle();
    this.#user.wantsMirror = true;
    this.#settle();
    for (const machine of this.#machines.values()) {
      const write = machine.filesOf(undefined)?.get(liveKey(ORDERS));
      if (write !== undefined) this.#originals.set(machine, write);
    }
    for (const episode of prng.shuffle(["loss", "loss", "ruin", "manager", "forget"]).slice(0, 2)) {
      if (episode === "manager") this.#loseManager();
      else if (episode === "forget") this.#forget();
      else this.#loseOne(episode === "ruin" ? RUINS : LOSSES);
      this.#settle();
    }
    this.#storm();
    this.#settle();
    this.#goBackToCompose();
    this.#deleteAll();
    return true;
  }

  /** The newest state that any node has had. */
  get #state(): ClusterState {
    for (const { node } of this.#world.hosts.values())
      if (node && node.replica.state.lastIndex >= (this.#newest?.lastIndex ?? 0))
        this.#newest = node.replica.state;
    return present(this.#newest, "a node has run");
  }

  get #set(): MirrorSet | undefined {
    return setOf(this.#state, this.#state.volumes.get(`${ORDERS}.1`) ?? {});
  }

  #on(node: NodeId | undefined): MirrorMachine {
    return present(node && this.#machines.get(node), "the node has a machine");
  }

  #pass(ms: number): void {
    for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
      this.#world.until(this.#world.queue.nowMs + STEP_MS);
      for (const machine of this.#machines.values()) machine.step();
      for (const set of this.#state.mirrorSets.values()) this.#checkImages(set);
      this.#noteNews();
    }
  }

  /** Any node that the log counts on may be the only one left a moment later. */
  #checkImages({ id, epoch, owner, mirror, isRetired }: MirrorSet): void {
    const machines = [...this.#machines.values()];
    // A manager may have died with a newer state.
    if (isRetired || machines.some((it) => (it.images.get(id)?.notedEpoch ?? 0) > epoch)) return;
    const holders = [owner, ...(mirror?.isCurrent ? [mirror.node] : [])];
    for (const machine of holders.map((node) => this.#on(node)))
      if (!this.#faults.forgetful.has(machine) && !this.#ledger.isWhole(id, machine.images.get(id)))
        throw new Violation("on both disks", `${machine.id} lacks a write in epoch ${epoch}`);
  }

  /** Returns a function that names a mount on which no write has been confirmed since now. */
  #watchWrites(): () => string | undefined {
    const [{ counts }, before] = [this.#ledger, new Map(this.#ledger.counts)];
    return () => this.#user.targets.find((target) => counts.get(target) === before.get(target));
  }

  /** Repeats `attempt` each second, until it finds nothing missing. Returns what stays missing. */
  #await(attempt: () => string | null | undefined): string | null {
    for (let waitedMs = 0; ; waitedMs += 1_000) {
      const missing = attempt() ?? null;
      if (missing === null) return null;
      if (waitedMs >= SETTLE_MS) {
        this.#traceRecords();
        return missing;
      }
      this.#pass(1_000);
    }
  }

  /** Ends the trace with the records that a reader needs next. */
  #traceRecords(): void {
    const { mirrorSets, volumes, keptData, tasks } = this.#state;
    for (const { id, node, state, desired, message, mirrored } of tasks.values())
      this.#world.say(JSON.stringify({ id, node, state, desired, message, mirrored }));
    for (const rows of [mirrorSets, volumes, keptData])
      for (const row of rows.values()) this.#world.say(JSON.stringify(row));
  }

  #awaitCalm(): void {
    while (!this.#faults.areOver) this.#pass(STEP_MS);
  }

  /** Waits until the services write, and their data is where the file wants it. */
  #settle(): void {
    this.#awaitCalm();
    let silent = this.#watchWrites();
    const missing = this.#await(() => {
      const [state, mount] = [this.#state, silent()];
      silent = this.#watchWrites();
      this.#user.tidy(state);
      if (mount !== undefined) return `nothing is written to ${mount}`;
      return this.#unsettled(state) ?? convergence(this.#world.hosts);
    });
    if (missing !== null) throw new Violation("two disks again", missing);
    this.#faults.forgetful.clear();
    this.#faults.copyDisks();
    this.#checkKept(this.#state);
  }

  #unsettled(state: ClusterState): string | null {
    const [open] = openOperations(state);
    if (open !== undefined) return `the ${open.request.kind} ${open.id} is in ${open.phase}`;
    for (const { job, name, mirrorSet } of state.volumes.values())
      if (
        job === SHOP &&
        mirrorSet !== (this.#user.wantsMirror ? (this.#set?.id ?? "") : undefined)
      )
        return `${name} is in ${mirrorSet ?? "no set"}`;
    for (const { id, owner, mirror, former, isMounted } of state.mirrorSets.values()) {
      if (!isMounted || !mirror?.isCurrent || mirror.isDismissed) return `${id} has one disk`;
      if (former.length > 0) return `${former.join()} keeps an image of ${id}`;
      for (const machine of [this.#on(owner), this.#on(mirror.node)])
        if (!machine.keeperOf(id).isQuiet || !this.#ledger.isWhole(id, machine.images.get(id)))
          return `${machine.id} is not in step with ${id}`;
    }
    const dropped = state.keptData.values().find((row) => row.job === SHOP && row.dropped);
    return dropped ? `${dropped.node} has not deleted ${dropped.generation}` : null;
  }

  /** Checks that each snapshot and other kept data is on the node that its record names. */
  #checkKept(state: ClusterState): void {
    for (const { job, node, generation, parts } of state.keptData.values())
      for (const part of job === SHOP ? parts : []) {
        const key = isInPlace(generation) ? liveKey(placeOf(part)) : `${generation} ${part.id}`;
        if (this.#on(node).filesOf(part.mirrorSet)?.has(key) !== true)
          throw new Violation("kept data follows", `${node} lacks ${key} in ${part.mirrorSet}`);
      }
  }

  #loseOne(faults: typeof LOSSES | typeof RUINS): void {
    const [prng, set] = [this.#prng, present(this.#set, "the job has a set")];
    const victim = this.#on(prng.chance(600) ? set.owner : set.mirror?.node);
    const how = prng.pick([...faults]);
    this.#pass(prng.between(100, 2_000));
    this.#faults.begin(how, victim, set, FAILOVER_MS + 5_000);
    this.#pass(FAILOVER_MS);
    const silent = this.#watchWrites();
    this.#pass(2_000);
    if (silent() !== undefined)
      throw new Violation("failover", `${how} of ${victim.id} stops the writes to ${silent()}`);
  }

  /** Only the owner's node is left, and even that may restart. */
  #loseManager(): void {
    const [prng, set] = [this.#prng, present(this.#set, "the job has a set")];
    for (const machine of this.#machines.values())
      if (machine.id !== set.owner) this.#faults.begin("crash", machine, set, UNMANAGED_MS + 1_000);
    for (let atMs = 0; atMs < UNMANAGED_MS; atMs += 2_000) {
      if (prng.chance(30)) this.#faults.begin("crash", this.#on(set.owner), set, 3_000);
      const silent = this.#watchWrites();
      this.#pass(2_000);
      if (silent() !== undefined)
        throw new Violation("writes need no manager", `${silent()} is silent after ${atMs} ms`);
    }
  }

  #forget(): void {
    const missing = this.#await(() => {
      if (!this.#state.volumes.has(`${ORDERS}.1`)) return null;
      this.#user.send({ kind: "job-stop", job: SHOP, service: "db" });
      this.#user.send({ kind: "volume-forget", volume: ORDERS, slot: null });
      return `${ORDERS} cannot be forgotten`;
    });
    if (missing !== null) throw new Violation("liveness", missing);
    this.#ledger.giveUp((key) => key === liveKey(ORDERS));
    this.#originals.clear();
  }

  #storm(): void {
    const prng = this.#prng;
    const [wishes, harms] = [prng.pick([0, 5, 15]), prng.pick([30, 100, 200])];
    for (let atMs = 0; atMs < STORM_MS; atMs += STEP_MS) {
      if (prng.chance(wishes)) this.#user.act(this.#state);
      if (prng.chance(5)) this.#faults.copyDisks();
      const steps = this.#seen.size;
      this.#pass(STEP_MS);
      // A fault does most harm just after a step.
      const perMille = this.#seen.size > steps ? harms : 2;
      if (prng.chance(this.#faults.areOver ? 3 * perMille : perMille / 2)) this.#harm();
    }
  }

  /** Traces the steps of sets and operations. */
  #noteNews(): void {
    const { mirrorSets, dataOperations, lastIndex } = this.#state;
    if (lastIndex === this.#seenIndex) return;
    this.#seenIndex = lastIndex;
    const sets = mirrorSets.values().map(({ trouble: _trouble, ...set }) => JSON.stringify(set));
    const operations = dataOperations
      .values()
      .map(({ id, request, phase, source, targets, failure }) =>
        [request.kind, id, source, "to", ...targets, phase, failure?.message].join(" "),
      );
    const news = [...sets, ...operations].filter((line) => !this.#seen.has(line));
    for (const line of news) {
      this.#seen.add(line);
      this.#world.say(line);
      if (line.endsWith(" done ")) this.#world.count(`${line.split(" ")[0]} of mirrored data`);
    }
  }

  #harm(): void {
    const [prng, all] = [this.#prng, [...this.#state.mirrorSets.values()]];
    const [set] = prng.shuffle(all);
    const manager = this.#world.running().find(({ node }) => node?.isManager)?.id;
    const anyNode = prng.pick([...this.#machines.keys()]);
    const roles = [set?.owner, set?.owner, set?.mirror?.node, manager];
    const victim = roles[prng.below(roles.length)] ?? set?.owner ?? anyNode;
    const forMs = prng.between(50, prng.chance(250) ? 30_000 : 8_000);
    this.#faults.begin(prng.pick(FAULTS), this.#on(victim), set, forMs);
  }

  #goBackToCompose(): void {
    this.#user.send({ kind: "job-remove", job: SHOP, force: true });
    this.#pass(2_000);
    if (this.#state.jobs.get(SHOP)?.removing === false) return;
    for (const [machine, write] of this.#originals)
      if (machine.filesOf(undefined)?.get(liveKey(ORDERS)) === write)
        throw new Violation("the way back", `Compose would find outdated files on ${machine.id}`);
  }

  /** A user who deletes all data of the job gets all disks back. */
  #deleteAll(): void {
    const missing = this.#await(() => {
      const [state, user] = [this.#state, this.#user];
      const records = [...state.volumes.values()].filter(({ job }) => job === SHOP);
      if (state.jobs.has(SHOP))
        user.send({ kind: "job-remove", job: SHOP, force: true, ignoresCompose: true });
      else if (openOperations(state).length === 0) {
        this.#ledger.giveUp(() => true);
        for (const { node, name, anonymous } of records)
          if (!anonymous) user.request({ kind: "delete", node, name });
        for (const { id } of snapshotsOf(state, SHOP))
          user.send({ kind: "snapshot-remove", job: SHOP, id });
        if (records.length === 0) user.prune(state);
      }
      const holder = this.#machines
        .values()
        .find(({ images }) => images.values().some(({ files }) => files !== null));
      const [set] = state.mirrorSets.keys();
      return set === undefined ? holder && `${holder.id} has an image` : `${set} is still there`;
    });
    if (missing !== null) throw new Violation("no image is left", missing);
  }
}
