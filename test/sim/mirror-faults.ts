import type { MirrorSet } from "../../state/data/records.ts";
import { failMachine } from "./machine-faults.ts";
import type { Image } from "./mirror-ledger.ts";
import type { MirrorMachine, MirrorWorld } from "./mirror-machine.ts";

/** After each of these, writes must go on while it lasts, if nothing else has failed. */
export const LOSSES = [
  "power loss",
  "crash",
  "pause",
  "freeze",
  "cut",
  "one-way cut",
  "cut between the images",
  "end of a program",
  "stalled disk",
  "failing disk",
  "unmounted disk",
  "disk of an earlier epoch",
  "shutdown",
] as const;
/** Deafness and muteness are not among `LOSSES`, because a TCP stream stalls in both directions. */
export const FAULTS = [
  ...LOSSES,
  "deafness",
  "muteness",
  "broken stream",
  "slow links",
  "power loss of all",
] as const;
/** These destroy an image, so the other one must stay. */
export const RUINS = ["new disk", "disk that goes back"] as const;
export type MirrorFault = (typeof FAULTS)[number] | (typeof RUINS)[number];

const LOOK_MS = 250;
/** Without acknowledgements, TCP soon sends nothing new in the direction that works. */
const UNACKNOWLEDGED_MS = 500;

/** Harms the machines of a mirrored job. */
export class MirrorFaults {
  /** The machines whose disk has lost writes, which the log may not know yet. */
  readonly forgetful: Set<MirrorMachine> = new Set();
  readonly #around: MirrorWorld;
  /** Earlier contents of each disk. */
  readonly #copies: Map<MirrorMachine, ReadonlyMap<string, Image>[]> = new Map();
  #open = 0;

  constructor(around: MirrorWorld) {
    this.#around = around;
  }

  get areOver(): boolean {
    return this.#open === 0;
  }

  copyDisks(): void {
    for (const machine of this.#around.machines.values())
      if (!this.forgetful.has(machine))
        this.#copies.set(machine, [...(this.#copies.get(machine) ?? []), new Map(machine.images)]);
  }

  begin(how: MirrorFault, victim: MirrorMachine, set: MirrorSet | undefined, forMs: number): void {
    const { world, machines } = this.#around;
    if (!victim.isActing) return;
    world.say(`fault: ${how} of ${victim.id} for ${forMs} ms`);
    const others = [...machines.values()].filter((each) => each !== victim);
    if (how === "power loss" || how === "crash" || how === "pause") this.#fail(victim, how, forMs);
    else if (how === "power loss of all")
      for (const each of machines.values()) this.#fail(each, "power loss", forMs / 4);
    else if (how === "freeze") {
      this.#fail(victim, "pause", forMs);
      victim.isFrozen = true;
      this.#after(forMs, () => (victim.isFrozen = false));
    } else if (how === "cut" || how === "deafness" || how === "muteness")
      this.#cut(victim, others, how, forMs);
    else if (how === "one-way cut") {
      this.#cut(victim, others, this.#around.prng.pick(["deafness", "muteness"]), forMs);
      this.#after(UNACKNOWLEDGED_MS, () => this.#cut(victim, others, "cut", forMs));
    } else if (how === "cut between the images") {
      const peers = others.filter(({ id }) => id === set?.owner || id === set?.mirror?.node);
      this.#cut(victim, peers, this.#around.prng.pick(["cut", "deafness", "muteness"]), forMs);
      this.#after(UNACKNOWLEDGED_MS, () => this.#cut(victim, peers, "cut", forMs));
    } else if (how === "slow links") {
      world.network.impair(victim.id, { delayMs: this.#around.prng.between(100, 1_500) });
      this.#after(forMs, () => world.network.impair(victim.id, null));
    } else if (how === "end of a program" || how === "broken stream")
      for (const { mount, server } of victim.keepers.values()) {
        if (server) server.isRunning = false;
        if (mount && how === "end of a program") mount.isWorking = false;
        if (mount?.link) mount.link.isCut = true;
      }
    else if (how === "shutdown") this.#shutDown(victim, forMs);
    else this.#harmDisk(how, victim, set, forMs);
    if (how !== "power loss" && how !== "crash") world.count(`${how} under a mirror`);
  }

  #after(delayMs: number, run: () => void): void {
    this.#open += 1;
    this.#around.world.queue.after(Math.ceil(delayMs), () => {
      this.#open -= 1;
      run();
    });
  }

  #fail(machine: MirrorMachine, how: "power loss" | "crash" | "pause", forMs: number): void {
    if (!machine.host.isUp) return;
    failMachine(this.#around.world, machine.host, how, Math.ceil(forMs));
    machine.follow();
    this.#after(forMs, () => {});
  }

  #cut({ id }: MirrorMachine, others: readonly MirrorMachine[], how: string, forMs: number): void {
    const { network } = this.#around.world;
    for (const other of others) {
      if (how !== "deafness") network.cut(id, other.id);
      if (how !== "muteness") network.cut(other.id, id);
      this.#after(forMs, () => network.join(id, other.id));
    }
  }

  #shutDown(machine: MirrorMachine, forMs: number): void {
    const [{ host }, { life }] = [machine, machine.host];
    host.deliver({ kind: "new-facts", facts: { isShuttingDown: true } });
    const look = (): void => {
      if (host.life !== life) return;
      if (host.node?.hasStoppedTasks) this.#fail(machine, "power loss", forMs);
      else this.#after(LOOK_MS, look);
    };
    look();
  }

  #harmDisk(how: MirrorFault, on: MirrorMachine, set: MirrorSet | undefined, forMs: number): void {
    if (on.disk !== "works" || on.hidden !== null || set === undefined) return;
    if (how === "stalled disk" || how === "failing disk") {
      on.disk = how === "stalled disk" ? "stalls" : "fails";
      return this.#after(forMs, () => (on.disk = "works"));
    }
    const copies = this.#around.prng.shuffle(this.#copies.get(on) ?? []);
    // No node can tell a whole image from after `wholeEpoch` from the true one.
    const isEarlier = (copy: ReadonlyMap<string, Image>): boolean =>
      [...on.keepers].every(([id, { order }]) => {
        const [image, wholeEpoch] = [copy.get(id), (id === set.id ? set : order)?.wholeEpoch ?? 0];
        return image === undefined || image.files === "torn" || image.notedEpoch < wholeEpoch;
      });
    const [copy] =
      how === "disk that goes back"
        ? copies
        : copies.filter((each) => how === "disk of an earlier epoch" && isEarlier(each));
    const isForGood = how === "new disk" || how === "disk that goes back";
    this.forgetful.add(on);
    this.#fail(on, "power loss", this.#around.prng.between(50, 3_000));
    const images = [...(copy ?? [])].filter(([id]) => on.images.has(id));
    [on.hidden, on.images] = [isForGood ? null : on.images, new Map(images)];
    if (!isForGood) this.#after(forMs, () => this.#returnDisk(on));
  }

  /** It needs a reboot. A user leaves it out if the node has got a newer image meanwhile. */
  #returnDisk(machine: MirrorMachine): void {
    if (!machine.isActing) return this.#after(LOOK_MS, () => this.#returnDisk(machine));
    this.#fail(machine, "power loss", 1_000);
    for (const [set, image] of machine.hidden ?? [])
      if ((machine.images.get(set)?.notedEpoch ?? -1) < image.notedEpoch)
        machine.images.set(set, image);
    machine.hidden = null;
  }
}
