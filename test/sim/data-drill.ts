import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { pointsFor } from "../../node/core/views/data/recovery-plan.ts";
import { datasetOf } from "../../state/data/dataset.ts";
import { copiesOf, keptOf } from "../../state/data/kept.ts";
import { type DataRequest, openOperations } from "../../state/data/records.ts";
import { isLastResort } from "../../state/data/risk.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import type { VolumeRecord } from "../../state/tasks/volume.ts";
import { jobPut, serviceSpec } from "../fixtures/cluster.ts";
import { convergence } from "./convergence.ts";
import { BANK, Ledger } from "./data-ledger.ts";
import type { NodeId } from "../../state/ids.ts";
import { failMachine, MACHINE_FAULTS } from "./machine-faults.ts";
import { Violation } from "./violation.ts";
import type { SimWorld } from "./world.ts";

const STEP_MS = 50;
const STORM_MS = 120_000;
const LONGEST_FAULT_MS = 45_000;
const OFF_MS = 20_000;
const EVERY_MS = 10_000;
const FIRST = { volume: `${BANK}_ledger`, slot: 1 };
const TARGET = {
  name: "away",
  repository: "/away",
  everyMs: 30_000,
  keep: { last: 1, daily: 0, weekly: 0, monthly: 0 },
};

function named(name: string): VolumeSpec {
  return { kind: "named", name, target: `/${name}`, readOnly: false, driver: null, shared: false };
}

/**
 * A user moves, copies, recovers and restores the data of two services, and deploys meanwhile. When
 * an operation enters a phase, its source, its target or the manager may fail.
 */
export class DataDrill {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #ledger: Ledger;
  readonly #services: readonly ServiceSpec[];
  readonly #seenPhases: Set<string> = new Set();
  #calmAtMs = 0;
  #keys = 0;

  constructor(world: SimWorld) {
    const prng = new Prng(world.options.seed ^ 0xda7a);
    [this.#world, this.#prng, this.#ledger] = [world, prng, new Ledger(world, prng)];
    const recover = prng.chance(600)
      ? { afterMs: 0, maxAgeMs: prng.pick([15_000, 600_000, 600_000]) }
      : undefined;
    const partition = prng.chance(700) ? "at-most-one" : "at-least-one";
    if (recover && partition === "at-most-one") this.#ledger.maxAgeMs = recover.maxAgeMs;
    const protection = [
      { target: null, copies: prng.between(1, 2), everyMs: EVERY_MS, ...(recover && { recover }) },
    ];
    const common = { image: "sim", partition, protection } as const;
    this.#services = [
      serviceSpec("db", {
        ...common,
        command: [prng.pick(["run", "stubborn"])],
        stopGraceMs: 3_000,
        volumes: [named("ledger"), named("wal")],
      }),
      serviceSpec("clerk", {
        ...common,
        command: ["run"],
        stopGraceMs: 0,
        volumes: [named("ledger"), { kind: "anonymous", target: "/queue", readOnly: false }],
      }),
    ];
  }

  run(): void {
    const [world, ledger] = [this.#world, this.#ledger];
    const nodes = [...ledger.state.nodes.values()];
    if (nodes.length < 3 || nodes.length > 9 || nodes.some(({ leaving }) => leaving)) return;
    this.#settle();
    // The owner fails while no user is there.
    for (const { node } of ledger.state.volumes.inOrder(new Set([`${FIRST.volume}.1`])))
      this.#fail(node, LONGEST_FAULT_MS);
    this.#pass(this.#prng.between(0, LONGEST_FAULT_MS));
    ledger.failsPerMille = this.#prng.pick([30, 100, 250]);
    for (let atMs = 0; atMs < STORM_MS; atMs += STEP_MS) {
      if (this.#prng.chance(15)) this.#write(this.#wish());
      this.#harm();
      this.#pass(STEP_MS);
    }
    ledger.failsPerMille = 0;
    this.#pass(this.#calmAtMs - world.queue.nowMs);
    this.#settle();
    this.#bootAfterRecovery();
    this.#settle();
  }

  /** The owner is switched off, and boots when the user has recovered its data elsewhere. */
  #bootAfterRecovery(): void {
    const [world, ledger, key] = [this.#world, this.#ledger, `${FIRST.volume}.1`];
    const owner = world.running().find(({ id }) => id === ledger.state.volumes.get(key)?.node);
    if (owner === undefined) return;
    failMachine(world, owner, "power loss", OFF_MS);
    for (let atMs = 0; atMs < OFF_MS; atMs += 1_000) {
      const record = ledger.state.volumes.get(key);
      if (record?.node === owner.id) this.#recover(record);
      this.#pass(1_000);
    }
  }

  #pass(ms: number): void {
    for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
      this.#world.until(this.#world.queue.nowMs + STEP_MS);
      this.#ledger.write();
      for (const disk of this.#ledger.disks.values()) disk.reportVolumes();
    }
  }

  /** Waits until only this job runs, has a new copy, and no data is unaccounted for. */
  #settle(): void {
    const sinceMs = this.#ledger.state.timeMs;
    for (let waitedMs = 0; ; waitedMs += 1_000) {
      const { state } = this.#ledger;
      for (const { name: job, removing } of state.jobs.values())
        if (job !== BANK && !removing) this.#write({ kind: "job-remove", job, force: true });
      for (const { id: node, availability } of state.nodes.values())
        if (availability) this.#write({ kind: "node-availability", node, availability: "active" });
      if (state.jobs.get(BANK)?.stopped.length !== 0) this.#write(jobPut(BANK, ...this.#services));
      const record = state.volumes.get(`${FIRST.volume}.1`);
      const hasCopy =
        record !== undefined && copiesOf(state, record).some(({ atMs }) => atMs > sinceMs);
      const [open] = openOperations(state);
      // A recovery that has ended an install may fail too.
      if (open === undefined && record?.isPartial) this.#recover(record);
      const missing = open
        ? `${open.id} is in ${open.phase}`
        : hasCopy
          ? (convergence(this.#world.hosts) ?? this.#ledger.unknownData())
          : "there is no new copy";
      if (missing === null) return;
      if (waitedMs > this.#world.options.livenessMs) throw new Violation("liveness", missing);
      this.#pass(1_000);
    }
  }

  /** The user follows `orch status`. */
  #recover(record: VolumeRecord): void {
    const { state, asked } = this.#ledger;
    // Its remedy is `orch volume recover` without flags, which takes this data.
    const point = pointsFor(state, record, datasetOf(state, record)).find((each) => each.isUsable);
    if (point === undefined) return;
    const { node, generation } = point;
    asked.recover.add(`${node} ${generation}`);
    this.#write(request({ kind: "recover", ...FIRST, node, generation, despiteOwner: false }));
  }

  #wish(): UserCommand {
    const [prng, { state, asked, snapshots }] = [this.#prng, this.#ledger];
    const node = prng.pick([...state.nodes.keys()]);
    const [kept] = prng.shuffle(keptOf(state, { name: FIRST.volume, slot: 1 }));
    const [snapshot] = prng.shuffle([...snapshots.keys()]);
    const others = [...state.volumes.values()].flatMap(({ job, name, slot }) =>
      job === BANK ? { volume: name, slot } : [],
    );
    const [roll, closed] = [
      prng.below(100),
      [...state.nodes.values()].find(({ availability }) => availability),
    ];
    if (closed !== undefined && prng.chance(300))
      return { kind: "node-availability", node: closed.id, availability: "active" };
    if (roll < 18 && kept !== undefined) {
      const which = { node: kept.node, generation: kept.generation };
      // The user heeds the warning of `orch volume prune`, or nothing could complete the volume.
      const isNeeded =
        state.volumes.get(`${FIRST.volume}.1`)?.isPartial && isLastResort(state, kept);
      const verb = roll < 14 || isNeeded ? "recover" : "prune";
      asked[verb].add(`${kept.node} ${kept.generation}`);
      if (verb === "recover")
        return request({ kind: "recover", ...FIRST, ...which, despiteOwner: prng.chance(500) });
      return { kind: "data-prune", kept: others.map((each) => Object.assign(each, which)) };
    }
    if (roll < 26 && snapshot !== undefined)
      return request({
        kind: "restore",
        ...FIRST,
        others,
        node: null,
        target: TARGET.name,
        snapshot,
        dateMs: Number(snapshot),
      });
    if (roll < 26) return { kind: "backup-target-put", target: TARGET };
    if (roll < 36)
      return jobPut(
        BANK,
        ...this.#services.map((each) => ({ ...each, environment: { STAMP: `${this.#keys}` } })),
      );
    if (roll < 38) return { kind: "job-stop", job: BANK, service: null };
    if (roll < 44) return { kind: "data-cancel", operation: openOperations(state)[0]?.id ?? "" };
    if (roll < 52)
      return { kind: "node-availability", node, availability: "draining", withData: true };
    return request(
      roll < 65 ? { kind: "copy", ...FIRST } : { kind: "move", ...FIRST, node, paths: [] },
    );
  }

  #harm(): void {
    const [world, prng] = [this.#world, this.#prng];
    for (const {
      id,
      phase,
      source,
      targets,
      failure,
      request: { kind },
      isScheduled,
    } of this.#ledger.state.dataOperations.values()) {
      if (this.#seenPhases.has(`${id} ${phase}`)) continue;
      this.#seenPhases.add(`${id} ${phase}`);
      world.say(
        `${kind} ${id} from ${source} to ${targets.join()}: ${phase} ${failure?.message ?? ""}`,
      );
      if (phase === "done")
        world.count(`${isScheduled && kind === "recover" ? "automatic " : ""}${kind} of data`);
      if (!prng.chance(world.queue.nowMs < this.#calmAtMs ? 30 : 120)) continue;
      const [victim] = prng.shuffle([
        source,
        source,
        targets[0],
        world.running().find(({ node }) => node?.isManager)?.id,
      ]);
      if (victim)
        this.#fail(victim, prng.chance(250) ? LONGEST_FAULT_MS : prng.between(50, 10_000));
    }
  }

  #fail(node: NodeId, awayMs: number): void {
    const host = this.#world.hosts.get(node);
    if (host?.isUp !== true) return;
    this.#calmAtMs = Math.max(this.#calmAtMs, this.#world.queue.nowMs + awayMs);
    failMachine(this.#world, host, this.#prng.pick(MACHINE_FAULTS), awayMs);
  }

  #write(command: UserCommand): void {
    const [host] = this.#prng.shuffle(this.#world.running());
    this.#world.say(JSON.stringify(command).slice(0, 200));
    host?.request({ kind: "write", key: `data-${++this.#keys}`, command }, 2_000, () => {});
  }
}

function request(asked: DataRequest): UserCommand {
  return { kind: "data-request", request: asked, isScheduled: false };
}
