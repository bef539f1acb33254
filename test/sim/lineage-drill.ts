import { Prng } from "../../lib/prng.ts";
import { copiesOf } from "../../state/data/kept.ts";
import { openOperations, snapshotOf } from "../../state/data/records.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { verdictOn } from "../../state/data/verdict.ts";
import { isTerminal } from "../../state/tasks/task.ts";
import { convergence } from "./convergence.ts";
import { contains } from "./data-content.ts";
import type { SimHost } from "./host.ts";
import { LineageLedger } from "./lineage-ledger.ts";
import { failMachine, MACHINE_FAULTS } from "./machine-faults.ts";
import { BOOKS, STORE, VOLUMES } from "./store-job.ts";
import { StoreUser, TARGET } from "./store-user.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const STEP_MS = 100;
const STORM_MS = 60_000;
const LONGEST_FAULT_MS = 30_000;
/** An automatic snapshot may take five minutes. */
const SETTLE_MS = 600_000;
/** After this, the user mends spoiled data by hand. */
const RESCUE_MS = 40_000;

/**
 * Volumes go back in time or come up empty, releases spoil data, and a clone writes backups. A user
 * deploys, rolls back, and takes and restores snapshots, while machines fail and disks fill up.
 */
export class LineageDrill {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #ledger: LineageLedger;
  readonly #user: StoreUser;
  readonly #seenPhases: Set<string> = new Set();

  constructor(world: SimWorld) {
    [this.#world, this.#prng] = [world, new Prng(world.options.seed ^ 0x11ea)];
    this.#ledger = new LineageLedger(world, this.#prng);
    this.#user = new StoreUser(this.#ledger);
    this.#ledger.snapshots.isRequired = this.#user.terms.protection.snapshot === "required";
  }

  /** Returns false if the cluster cannot have this drill. */
  run(): boolean {
    const { featureLevel, nodes } = this.#ledger.state;
    const isLeaving = [...nodes.values()].some(({ leaving }) => leaving);
    if (nodes.size < 2 || nodes.size > 5 || isLeaving) return false;
    this.#settle();
    if (featureLevel < FEATURE_LEVEL) this.#upgrade();
    if (this.#user.terms.protection.recover && this.#prng.chance(600)) this.#loseOwner();
    for (let storms = 0; storms < 2; storms++) {
      this.#prove();
      this.#storm();
      this.#settle();
    }
    return true;
  }

  /** Passes time. `each` is called at every step. */
  #pass(ms: number, each?: () => void): void {
    for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
      each?.();
      this.#world.until(this.#world.queue.nowMs + STEP_MS);
      this.#ledger.write();
      for (const disk of this.#ledger.disks.values()) {
        disk.reportVolumes();
        disk.watcher.follow();
      }
    }
  }

  /** The data has copies and backups of the older release, and moves while the nodes restart. */
  #upgrade(): void {
    const world = this.#world;
    world.count("upgrade with data");
    for (const host of world.running()) {
      host.facts = { ...host.facts, featureLevel: FEATURE_LEVEL };
      this.#fail(host, "crash", 500);
      this.#pass(this.#prng.between(1_000, 5_000));
      if (this.#prng.chance(500)) this.#user.move(this.#prng.pick(VOLUMES));
    }
    for (let waitedMs = 0; this.#ledger.state.featureLevel < FEATURE_LEVEL; waitedMs += 1_000) {
      if (waitedMs > SETTLE_MS) throw new Violation("liveness", "the upgrade is not finalized");
      this.#manager?.request({ kind: "finalize" }, 1_000, () => {});
      this.#pass(1_000);
    }
    this.#settle();
  }

  /** The owner fails while no user is there. */
  #loseOwner(): void {
    const ledger = this.#ledger;
    const [host, old] = [ledger.ownerOf(BOOKS)?.host, ledger.placeOf(BOOKS)];
    if (host === undefined || old === undefined) return;
    this.#fail(host, this.#prng.pick(MACHINE_FAULTS), 2 * LONGEST_FAULT_MS);
    this.#pass(2 * LONGEST_FAULT_MS + 5_000);
    const [now, record] = [ledger.placeOf(BOOKS), ledger.state.volumes.get(`${BOOKS}.1`)];
    if (now && !contains(now.content, old.content) && !record?.lineage?.loss)
      throw new Violation("lost writes are told", `${BOOKS} was recovered without a warning`);
    this.#settle();
  }

  /** Lets the services work for so long that their copies and backups must count as good. */
  #prove(): void {
    const [ledger, { tasks }] = [this.#ledger, this.#ledger.state];
    const hasRestarted = [...tasks.values()].some(
      (each) => each.state === "running" && each.attempts > 1,
    );
    this.#pass(hasRestarted ? 70_000 : 8_000);
    for (const volume of VOLUMES) ledger.faults.takeImage(volume);
    ledger.isSteady = true;
    this.#pass(20_000);
    ledger.isSteady = false;
    ledger.faults.touched.clear();
    ledger.faults.accepted.clear();
  }

  #storm(): void {
    const [world, prng, ledger] = [this.#world, this.#prng, this.#ledger];
    // Some users are away, so that the schedules have time to replace good data.
    const [acts, harms, damages] = [
      prng.pick([0, 8, 25]),
      prng.pick([0, 40, 120]),
      prng.pick([0, 4, 12]),
    ];
    ledger.failsPerMille = prng.pick([0, 30, 100]);
    for (const disk of prng.chance(300) ? ledger.disks.values() : [])
      disk.slowAt = prng.chance(200) ? "prepare" : "keep";
    if (prng.chance(700)) {
      const version = ledger.state.jobs.get(STORE)?.version ?? 0;
      this.#user.release(prng.chance(750));
      this.#pass(1_000);
      if (ledger.state.jobs.get(STORE)?.version !== version)
        ledger.snapshots.provenVersions.add(version);
    }
    this.#pass(STORM_MS, () => {
      if (prng.chance(acts)) this.#user.act();
      if (prng.chance(damages)) this.#damage(prng.pick(VOLUMES));
      if (prng.chance(damages)) ledger.faults.takeImage(prng.pick(VOLUMES));
      if (prng.chance(3)) ledger.faults.undo(prng.pick(VOLUMES));
      if (prng.chance(3)) this.#fill();
      if (prng.chance(1)) this.#clone();
      this.#harm(harms);
    });
    ledger.failsPerMille = 0;
    for (const disk of ledger.disks.values()) disk.room = "enough";
    this.#pass(ledger.calmAtMs - world.queue.nowMs);
  }

  #fill(): void {
    const disk = this.#ledger.ownerOf(this.#prng.pick(VOLUMES));
    if (disk === undefined) return;
    disk.room = this.#prng.pick(["enough", "cramped", "cramped", "full"] as const);
    this.#world.say(`the room on ${disk.host.id} is ${disk.room}`);
  }

  #clone(): void {
    const { state, repository } = this.#ledger;
    const target = state.backupTargets.get(TARGET.name);
    this.#world.count("backup of a clone");
    if (target) repository.cloneWrites(target, state.timeMs + state.dateOffsetMs);
  }

  #damage(volume: string): void {
    const [prng, ledger] = [this.#prng, this.#ledger];
    const host = ledger.ownerOf(volume)?.host;
    if (!host?.isUp || host.isPaused) return;
    const kind = prng.pick(["older", "older", "empty", "unmounted", "remade"] as const);
    this.#fail(host, "power loss", prng.between(100, 10_000));
    ledger.faults.damage(volume, kind);
  }

  /** When an operation enters a phase, its source, its target or the manager may fail. */
  #harm(perMille: number): void {
    const [world, prng] = [this.#world, this.#prng];
    for (const operation of this.#ledger.state.dataOperations.values()) {
      const { id, phase, source, targets, failure, request } = operation;
      if (this.#seenPhases.has(`${id} ${phase}`)) continue;
      this.#seenPhases.add(`${id} ${phase}`);
      const what = `${request.kind} ${id} of ${operation.volumes.map(({ name }) => name).join()}`;
      world.say(`${what} from ${source} to ${targets.join()}: ${phase} ${failure?.message ?? ""}`);
      const isOfSnapshot = snapshotOf(operation) !== undefined;
      if (phase === "done" && isOfSnapshot)
        world.count(request.kind === "snapshot" ? "job snapshot" : "restore of a job snapshot");
      if (!prng.chance(isOfSnapshot ? perMille : perMille / 8)) continue;
      const [victim] = prng.shuffle([source, targets[0] ?? source, this.#manager?.id]);
      const host = victim ? world.hosts.get(victim) : undefined;
      const awayMs = prng.chance(200) ? LONGEST_FAULT_MS : prng.between(50, 8_000);
      if (host?.isUp) this.#fail(host, prng.pick(MACHINE_FAULTS), awayMs);
    }
  }

  get #manager(): SimHost | undefined {
    return this.#world.running().find(({ node }) => node?.isManager);
  }

  #fail(host: SimHost, how: (typeof MACHINE_FAULTS)[number], awayMs: number): void {
    const ledger = this.#ledger;
    ledger.calmAtMs = Math.max(ledger.calmAtMs, this.#world.queue.nowMs + awayMs);
    failMachine(this.#world, host, how, awayMs);
  }

  /** The user mends all that is wrong. In the end, the job runs, and has new copies and backups. */
  #settle(): void {
    const [ledger, sinceMs] = [this.#ledger, this.#ledger.state.timeMs];
    ledger.badReleases.clear();
    for (let waitedMs = 0; ; waitedMs += 2_000) {
      const missing = this.#mendCluster() ?? this.#mendData(waitedMs) ?? this.#missing(sinceMs);
      if (missing === null) break;
      if (waitedMs > SETTLE_MS) throw new Violation("liveness", `${missing}; ${this.#tasks()}`);
      this.#pass(2_000, () => this.#harm(0));
    }
    for (const disk of ledger.disks.values()) disk.slowAt = undefined;
  }

  #tasks(): string {
    const live = this.#ledger.state.tasksOfJob(STORE).filter(({ state }) => !isTerminal(state));
    const words = live.map(({ service, version, state, trial, message }) =>
      [service, version, state, trial, JSON.stringify(message)].join(" "),
    );
    return `the tasks are ${words.join(", ")}`;
  }

  #mendCluster(): string | null {
    const [{ state, disks, snapshots }, user] = [this.#ledger, this.#user];
    for (const { name: job, removing } of state.jobs.values())
      if (job !== STORE && !removing) user.send({ kind: "job-remove", job, force: true });
    for (const { id: node, availability } of state.nodes.values())
      if (availability) user.send({ kind: "node-availability", node, availability: "active" });
    if (!state.backupTargets.has(TARGET.name))
      user.send({ kind: "backup-target-put", target: TARGET });
    if (!state.jobs.has(STORE)) user.deploy();
    const open = openOperations(state).filter(
      ({ request }) => !["copy", "backup", "state-backup"].includes(request.kind),
    );
    // These snapshots have no time limit.
    if (snapshots.isRequired || open.some(({ isScheduled }) => !isScheduled))
      for (const disk of disks.values()) disk.slowAt = undefined;
    // A move waits for an update, and that cannot end with spoiled data.
    for (const { id: operation, request } of open)
      if (request.kind === "move" && this.#ledger.placeOf(BOOKS)?.content.isSpoiled)
        user.send({ kind: "data-cancel", operation });
    const verdict = open[0] && JSON.stringify(verdictOn(state, open[0], state.timeMs));
    return open[0] ? `${open[0].id} is in ${open[0].phase}: ${verdict}` : null;
  }

  #mendData(waitedMs: number): string | null {
    const [ledger, user, prng] = [this.#ledger, this.#user, this.#prng];
    for (const volume of VOLUMES) {
      const [record, place] = [ledger.state.volumes.get(`${volume}.1`), ledger.placeOf(volume)];
      const isSpoiled = place?.content.isSpoiled === true;
      if (record?.lineage?.break && prng.chance(300)) ledger.faults.undo(volume);
      else if (
        record?.isPartial ||
        ((isSpoiled || record?.lineage?.break) && waitedMs < RESCUE_MS && prng.chance(700))
      )
        user.rescue(volume, (content) => !content.isSpoiled);
      else if (user.accept(volume)) return `${volume} still has a warning`;
      else if (!isSpoiled) continue;
      else if (waitedMs >= RESCUE_MS)
        place.content = { ...place.content, before: place.content, isSpoiled: false };
      return `${volume} is not mended`;
    }
    const job = ledger.state.jobs.get(STORE);
    const isStuck =
      job?.stopped.length !== 0 || job.rollouts?.some(({ state }) => state === "paused");
    const isServed = ledger.state
      .tasksOfSlot(STORE, "web", 1)
      .some(({ state }) => state === "running");
    if (job && (isStuck || !isServed) && waitedMs % 30_000 === 28_000) user.release(false);
    if (ledger.faults.hasDamage) return "a volume is still damaged";
    return isStuck || !isServed ? `${STORE} does not serve` : this.#mendRepository();
  }

  /** A clone's backups are reported until the user accepts them. */
  #mendRepository(): string | null {
    const { state, repository } = this.#ledger;
    const { foreign = [], accepted = [] } = state.backupTargets.get(TARGET.name)?.rounds ?? {};
    const open = repository.backups.filter(
      (each) => each.isOfClone && !accepted.includes(each.round ?? ""),
    );
    if (open.length === 0) return null;
    if (open.some(({ round = "" }) => !foreign.includes(round))) return "a clone is not reported";
    for (const backup of open) repository.accepted.add(backup);
    this.#user.send({ kind: "backup-accept", target: TARGET.name });
    return "a clone is not accepted";
  }

  #missing(sinceMs: number): string | null {
    const { state } = this.#ledger;
    for (const volume of VOLUMES) {
      const record = state.volumes.get(`${volume}.1`);
      if (!record || !copiesOf(state, record).some(({ atMs }) => atMs > sinceMs))
        return `${volume} has no new copy`;
      if (!record.backups?.some(({ atMs }) => atMs > sinceMs)) return `${volume} has no new backup`;
    }
    if (state.jobs.get(STORE)?.rollouts?.some((each) => each.state === "running"))
      return `the rollout of ${STORE} still runs`;
    return convergence(this.#world.hosts) ?? this.#ledger.unknownData();
  }
}
