import { Prng } from "../../lib/prng.ts";
import { bareStatus } from "../../runtime/docker/status/last-statuses.ts";
import type { MemoryContainer } from "../../runtime/memory/engine.ts";
import { LIES } from "./engine.ts";
import type { SimHost } from "./host.ts";
import { checkSeen } from "./seen-check.ts";
import { shutDownMachines } from "./shutdowns.ts";
import { ONCE } from "./workload.ts";
import type { SimWorld } from "./world.ts";

/** This is longer than the scheduler's patience with an engine, so that some tasks move. */
const LONGEST_MS = 25_000;
/** Longer than the shown state of a task may be out of date. */
const LONG_MS = 17_500;
const FAULTS = [
  "stops",
  "hangs",
  "lies",
  "lies",
  "forgets",
  "returns with other containers",
] as const;
const LAST_FAULTS = ["lies", "lies", "hangs"] as const;

/** Lets engines misbehave while faults are on, and checks what users are told. */
export function troubleEngines(world: SimWorld): void {
  checkSeen(world);
  shutDownMachines(world);
  const { engineEveryMs, seed } = world.options;
  if (engineEveryMs !== null)
    new EngineFaults(world, new Prng(seed ^ 0xe961)).repeat(engineEveryMs);
}

class EngineFaults {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #endMs: number;
  /** The containers that each machine had at an earlier time. */
  readonly #backups: Map<SimHost, readonly MemoryContainer[]> = new Map();

  constructor(world: SimWorld, prng: Prng) {
    this.#world = world;
    this.#prng = prng;
    this.#endMs = world.queue.nowMs + world.options.safetyMs;
  }

  repeat(everyMs: number): void {
    const leftMs = this.#endMs - this.#world.queue.nowMs;
    this.#world.queue.after(Math.min(this.#prng.between(1, 2 * everyMs), leftMs + 1), () => {
      const hosts = this.#world
        .running()
        .filter(
          (host) =>
            host.hasEngine && host.link.lies.length === 0 && host.machine.containers.size > 0,
        );
      // One fault comes after all others, so that no restart of the node hides its effects.
      const { faultsOn } = this.#world;
      if (hosts.length > 0)
        this.#harm(this.#prng.pick(hosts), this.#prng.pick(faultsOn ? FAULTS : LAST_FAULTS));
      if (!faultsOn) return;
      for (const host of hosts) {
        if (!this.#backups.has(host))
          this.#backups.set(host, [...host.machine.containers.values()]);
      }
      this.repeat(everyMs);
    });
  }

  #harm(host: SimHost, kind: (typeof FAULTS)[number]): void {
    const forMs =
      kind === "lies" || !this.#world.faultsOn
        ? LONG_MS
        : this.#prng.between(100, this.#prng.pick([4_000, LONGEST_MS]));
    this.#world.count(`engine ${kind}`);
    this.#world.say(`the engine of ${host.id} ${kind} (${forMs} ms)`);
    if (kind === "lies") return this.#lie(host, forMs);
    const { containers } = host.machine;
    // Nothing can end a leased task if its engine is away while its node is cut off.
    const isLeased = [...containers.values()].some(({ spec }) => spec.job === ONCE);
    const losesData = kind !== "stops" && kind !== "hangs";
    host.link.lose(
      kind === "hangs" ? kind : "stopped",
      losesData || isLeased || this.#prng.chance(500),
    );
    if (losesData) containers.clear();
    if (kind === "returns with other containers") {
      for (const old of this.#backups.get(host) ?? []) {
        const status = this.#prng.chance(300) ? bareStatus(old.spec.task, "created") : old.status;
        containers.set(old.spec.task, { ...old, status, waiters: [] });
      }
    }
    this.#world.queue.after(forMs, () => host.link.find());
  }

  #lie({ id, link, engine }: SimHost, forMs: number): void {
    link.lies = this.#prng.shuffle([...LIES]).slice(0, this.#prng.between(1, LIES.length));
    this.#world.say(`the engine of ${id} ${link.lies.join(", ")}`);
    for (const task of engine?.running() ?? []) {
      if (this.#prng.chance(500))
        this.#world.queue.after(this.#prng.below(this.#prng.pick([1_000, forMs])), () =>
          engine?.crash(task, 1),
        );
    }
    this.#world.queue.after(forMs, () => {
      link.lies = [];
    });
  }
}
