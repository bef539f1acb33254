import { Prng } from "../../lib/prng.ts";
import type { MachineSample, Segments } from "../../node/core/vitals/machine-meter.ts";
import type { SimHost } from "./host.ts";
import { STALL_MS } from "./network.ts";
import type { SimWorld } from "./world.ts";
import { sum } from "../../lib/collections.ts";

/* Machines that work badly, and what their kernels count. */

const SAMPLE_MS = 1_000;
const WELL = { stealPercent: 0, memoryPressurePercent: 0, flushMs: 5, isReadOnly: false };

const FIGURES = {
  "stolen time": { stealPercent: 70 },
  "memory pressure": { memoryPressurePercent: 60 },
  "a stalling disk": { flushMs: 3_500 },
  "a read-only disk": { isReadOnly: true },
} as const;

export const PATHS = {
  "5 % loss": { lossPerMille: 50 },
  "20 % loss": { lossPerMille: 200 },
  "10 % loss inward": { lossPerMille: 100, only: "in" },
  "10 % loss outward": { lossPerMille: 100, only: "out" },
  "300 ms of delay": { delayMs: 150 },
  "a link that comes and goes": { offMs: 4_000, periodMs: 10_000 },
} as const;

export type Sickness = keyof typeof FIGURES | keyof typeof PATHS | "a starved processor";
export const SICKNESSES: readonly Sickness[] = [
  "stolen time",
  "memory pressure",
  "a stalling disk",
  "a read-only disk",
  "5 % loss",
  "20 % loss",
  "10 % loss inward",
  "10 % loss outward",
  "300 ms of delay",
  "a link that comes and goes",
  "a starved processor",
];

export class Sicknesses {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  readonly #of: Map<SimHost, Sickness> = new Map();
  readonly #ownCpuMs: Map<SimHost, number> = new Map();

  constructor(world: SimWorld) {
    this.#world = world;
    this.#prng = new Prng(world.options.seed ^ 0x51c4);
    world.network.onStall = (from, to) => {
      const tell = (kind: "peer-lost" | "peer-up"): void => {
        const [a, b] = [from, to].map((place) => world.running().find((it) => it.place === place));
        if (a && b) tellBoth(kind, a, b);
      };
      world.count("stalled stream");
      world.queue.after(STALL_MS.lost, () => tell("peer-lost"));
      world.queue.after(STALL_MS.replaced, () => tell("peer-up"));
    };
  }

  /** From now on, every node gets the samples of its machine. */
  begin(): void {
    const { queue, network } = this.#world;
    queue.after(SAMPLE_MS, () => {
      for (const host of this.#world.running().filter(({ isPaused }) => !isPaused)) {
        const sickness = this.#of.get(host) ?? "";
        const counts = network.takeSegments(host.place);
        const total = (key: keyof Segments): number =>
          sum([...counts.values()].map((it) => it[key]));
        const watched = host.node?.watchedPeers ?? [];
        const sample: MachineSample = {
          ...WELL,
          ...Reflect.get(FIGURES, sickness),
          ownCpuMs: this.#ownCpuMs.get(host) ?? 0,
          segments: { sent: total("sent"), resent: total("resent") },
          links: new Map(watched.map((id) => [id, counts.get(id) ?? { sent: 0, resent: 0 }])),
        };
        this.#ownCpuMs.delete(host);
        host.deliver({ kind: "vitals", sample });
      }
      this.begin();
    });
  }

  /** Null cures the host. */
  set(host: SimHost, sickness: Sickness | null): void {
    if (sickness === null) this.#of.delete(host);
    else this.#of.set(host, sickness);
    this.#world.say(`${host.id} has ${sickness ?? "recovered"}`);
    this.#world.network.impair(host.place, Reflect.get(PATHS, sickness ?? "") ?? null);
    if (sickness === "a starved processor") this.#starve(host);
    if (sickness === "a link that comes and goes") this.#reconnect(host);
  }

  /** A real stream that has been silent for long is replaced when the link is back. */
  #reconnect(host: SimHost): void {
    const [{ queue }, { offMs, periodMs }] = [this.#world, PATHS["a link that comes and goes"]];
    queue.after(periodMs - ((queue.nowMs - offMs) % periodMs), () => {
      if (this.#of.get(host) !== "a link that comes and goes") return;
      for (const other of this.#world.running().filter((each) => each !== host))
        for (const kind of ["peer-lost", "peer-up"] as const) tellBoth(kind, host, other);
      this.#reconnect(host);
    });
  }

  #starve(host: SimHost): void {
    if (this.#of.get(host) !== "a starved processor") return;
    const lengthMs = this.#prng.between(300, 3_500);
    this.stall(host, lengthMs, false);
    this.#world.queue.after(lengthMs + this.#prng.between(100, 300), () => this.#starve(host));
  }

  /** Stops the node's process for a while. `isOwnWork`: it computes meanwhile. */
  stall(host: SimHost, lengthMs: number, isOwnWork: boolean): void {
    if (host.isPaused) return;
    host.pause();
    this.#world.queue.after(lengthMs, () => {
      if (isOwnWork) this.#ownCpuMs.set(host, (this.#ownCpuMs.get(host) ?? 0) + lengthMs);
      host.resume();
    });
  }
}

function tellBoth(kind: "peer-lost" | "peer-up", a: SimHost, b: SimHost): void {
  a.deliver({ kind, peer: b.id });
  b.deliver({ kind, peer: a.id });
}
