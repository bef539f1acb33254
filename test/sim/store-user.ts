import type { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import { keptOf } from "../../state/data/kept.ts";
import { type DataRequest, IN_PLACE, openOperations } from "../../state/data/records.ts";
import { snapshotsOf } from "../../state/job-snapshots/snapshots.ts";
import { jobPut } from "../fixtures/cluster.ts";
import type { Content } from "./data-content.ts";
import type { LineageLedger } from "./lineage-ledger.ts";
import {
  drawTerms,
  type Release,
  releaseIn,
  servicesOf,
  STORE,
  type StoreTerms,
  VOLUMES,
} from "./store-job.ts";

export const TARGET = {
  name: "vault",
  repository: "/vault",
  everyMs: 15_000,
  keep: { last: 1, daily: 0, weekly: 0, monthly: 0 },
  lineage: { cluster: "simulated", ancestors: [] },
};

/** The user of lineage-drill.ts. */
export class StoreUser {
  readonly terms: StoreTerms;
  readonly #ledger: LineageLedger;
  readonly #prng: Prng;
  #last: Release = { image: 0, step: 0, stepFails: false };
  #releases = 0;
  #keys = 0;

  constructor(ledger: LineageLedger) {
    [this.#ledger, this.#prng] = [ledger, ledger.prng];
    this.terms = drawTerms(ledger.prng);
  }

  send(command: UserCommand): void {
    const { world } = this.#ledger;
    const [host] = this.#prng.shuffle(world.running());
    const isPut = command.kind === "job-put";
    world.say(JSON.stringify(isPut ? this.#last : command).slice(0, 200));
    host?.request({ kind: "write", key: `store-${++this.#keys}`, command }, 2_000, () => {});
  }

  /** Submits the last release again. */
  deploy(): void {
    this.send(jobPut(STORE, ...servicesOf(this.terms, this.#last)));
  }

  release(isBad: boolean): void {
    const [release, kind] = [++this.#releases, this.#prng.pick(["image", "step", "both"])];
    const services = this.#ledger.state.jobs.get(STORE)?.spec.services ?? [];
    if (isBad) this.#ledger.badReleases.add(release);
    this.#last = {
      image: kind === "step" ? releaseIn(services, "db") : release,
      step: kind === "image" ? releaseIn(services, "migrate") : release,
      stepFails: isBad && kind !== "image" && this.#prng.chance(500),
    };
    this.#ledger.world.say(`release ${release} is ${isBad ? "bad" : "good"}`);
    this.deploy();
  }

  /** Does anything, whether it makes sense or not. */
  act(): void {
    const [prng, { state, snapshots }] = [this.#prng, this.#ledger];
    const [roll, volume] = [prng.below(100), prng.pick(VOLUMES)];
    const [snapshot] = prng.shuffle(snapshotsOf(state, STORE));
    if (roll < 16) this.release(prng.chance(400));
    else if (roll < 24) this.deploy();
    else if (roll < 34) this.send({ kind: "job-rollback", job: STORE, to: null, ifVersion: null });
    else if (roll < 46) this.send({ kind: "snapshot-create", job: STORE });
    else if (roll < 62) this.#restoreSnapshot(() => true);
    else if (roll < 66 && snapshot) {
      snapshots.removed.add(snapshot.id);
      this.send({ kind: "snapshot-remove", job: STORE, id: snapshot.id });
    } else if (roll < 72) this.rescue(volume, () => true);
    else if (roll < 78) this.accept(volume);
    else if (roll < 82)
      this.send({
        kind: "data-cancel",
        operation: prng.shuffle(openOperations(state))[0]?.id ?? "",
      });
    else this.move(volume);
  }

  move(volume: string): void {
    const node = this.#prng.pick([...this.#ledger.state.nodes.keys()]);
    this.#request({ kind: "move", volume, slot: 1, node, paths: [] });
  }

  /** Does nothing unless orch has told the user something about the volume. */
  accept(volume: string): boolean {
    const { state, faults } = this.#ledger;
    const lineage = state.volumes.get(`${volume}.1`)?.lineage;
    const isRemade = keptOf(state, { name: volume, slot: 1 }).some(({ remade }) => remade);
    if (!(lineage?.break ?? lineage?.loss ?? lineage?.isReplaced ?? isRemade)) return false;
    faults.accepted.add(volume);
    this.#ledger.giveUp(volume);
    this.send({ kind: "data-accept", volume, slot: 1 });
    return true;
  }

  /** Asks for earlier data that `fits`, from a snapshot, a copy or a backup. */
  rescue(volume: string, fits: (content: Content) => boolean): void {
    const [prng, { state, disks, repository }, part] = [this.#prng, this.#ledger, `${volume}.1`];
    const isFit = (content: Content | undefined): boolean => content !== undefined && fits(content);
    const roll = prng.below(3);
    if (roll === 0) return this.#restoreSnapshot(fits);
    if (roll === 1) {
      const row = prng
        .shuffle(keptOf(state, { name: volume, slot: 1 }))
        .find(({ node, generation }) => {
          const disk = disks.get(node);
          return isFit(
            generation === IN_PLACE
              ? disk?.live.get(volume)?.content
              : disk?.generations.get(`${generation} ${part}`),
          );
        });
      if (row === undefined) return;
      const { node, generation } = row;
      return this.#request({
        kind: "recover",
        volume,
        slot: 1,
        node,
        generation,
        despiteOwner: true,
      });
    }
    const backup = repository.backups.find(
      (each) => !each.isOfClone && isFit(each.contents.get(part)),
    );
    if (backup === undefined) return;
    const from = { target: TARGET.name, snapshot: backup.id, dateMs: backup.dateMs };
    this.#request({ kind: "restore", volume, slot: 1, others: [], node: null, ...from });
  }

  #restoreSnapshot(fits: (content: Content) => boolean): void {
    const { state, snapshots } = this.#ledger;
    const snapshot = this.#prng
      .shuffle(snapshotsOf(state, STORE))
      .find(({ id }) =>
        VOLUMES.every((volume) =>
          fits(snapshots.contents.get(`${id} ${volume}.1`) ?? { before: null }),
        ),
      );
    if (snapshot === undefined) return;
    this.send({
      kind: "snapshot-restore",
      job: STORE,
      id: snapshot.id,
      shared: [],
      ifVersion: null,
    });
  }

  #request(request: DataRequest): void {
    this.send({ kind: "data-request", request, isScheduled: false });
  }
}
