import type { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { type DataRequest, openOperations } from "../../state/data/records.ts";
import { snapshotsOf } from "../../state/job-snapshots/snapshots.ts";
import type { ServiceSpec, VolumeSpec } from "../../state/spec.ts";
import { jobPut, serviceSpec } from "../fixtures/cluster.ts";
import { named } from "../fixtures/data-cluster.ts";
import { SHOP } from "./mirror-machine.ts";
import type { SimWorld } from "./world.ts";

export const ORDERS = `${SHOP}_orders`;

/** The user of mirror-drill.ts, whose job has a database and uploads. */
export class MirrorUser {
  wantsMirror: boolean;
  readonly #services: readonly ServiceSpec[];
  readonly #world: SimWorld;
  readonly #prng: Prng;
  #release = 0;
  #keys = 0;

  constructor(world: SimWorld, prng: Prng) {
    [this.#world, this.#prng, this.wantsMirror] = [world, prng, prng.chance(700)];
    const cache: VolumeSpec = { kind: "anonymous", target: "/cache", readOnly: false };
    this.#services = [
      serviceSpec("db", {
        command: [prng.pick(["run", "stubborn"])],
        stopGraceMs: 3_000,
        volumes: [named("orders")],
      }),
      serviceSpec("web", {
        command: ["run"],
        stopGraceMs: 0,
        volumes: [named("uploads"), ...(prng.chance(300) ? [cache] : [])],
      }),
    ];
  }

  /** The targets of all mounts. */
  get targets(): readonly string[] {
    return this.#services.flatMap(({ volumes }) => volumes.map(({ target }) => target));
  }

  send(command: UserCommand): void {
    const [host] = this.#prng.shuffle(this.#world.running());
    const text = command.kind === "job-put" ? `mirror: ${this.wantsMirror}` : command;
    this.#world.say(JSON.stringify(text).slice(0, 200));
    host?.request({ kind: "write", key: `mirror-${++this.#keys}`, command }, 2_000, () => {});
  }

  request(request: DataRequest): void {
    this.send({ kind: "data-request", request, isScheduled: false });
  }

  deploy(): void {
    const setting = this.wantsMirror && { protection: [{ target: null, mirror: true } as const] };
    const services = this.#services.map((each) => ({
      ...each,
      ...setting,
      image: `sim:${this.#release}`,
    }));
    this.send(jobPut(SHOP, ...services));
  }

  /** Undoes what would keep the job from running with its mirror. */
  tidy(state: ClusterState): void {
    for (const { name: job, removing } of state.jobs.values())
      if (job !== SHOP && !removing) this.send({ kind: "job-remove", job, force: true });
    for (const { id: node, availability } of state.nodes.values())
      if (availability) this.send({ kind: "node-availability", node, availability: "active" });
    const isBlocked = state.pendingTasks
      .values()
      .some(({ message }) => typeof message !== "string" && message.code === "data-outdated");
    // That is the remedy which `orch status` names.
    if (isBlocked) this.prune(state);
    const job = state.jobs.get(SHOP);
    const isAsked = job?.spec.services.every((it) => Boolean(it.protection) === this.wantsMirror);
    if (job?.stopped.length !== 0 || !isAsked) this.deploy();
  }

  /** Does anything, whether it makes sense or not. */
  act(state: ClusterState): void {
    const [prng, roll] = [this.#prng, this.#prng.below(100)];
    const anyNode = prng.pick([...state.nodes.keys()]);
    const [snapshot] = prng.shuffle(snapshotsOf(state, SHOP));
    const closed = state.nodes.values().find(({ availability }) => availability);
    if (closed !== undefined && prng.chance(400))
      this.send({ kind: "node-availability", node: closed.id, availability: "active" });
    else if (roll < 25)
      this.request({ kind: "move", volume: ORDERS, slot: 1, node: anyNode, paths: [] });
    else if (roll < 40) {
      const node = prng.pick([anyNode, state.volumes.get(`${ORDERS}.1`)?.node ?? anyNode]);
      const withData = prng.chance(500) && ({ withData: true } as const);
      this.send({ kind: "node-availability", node, availability: "draining", ...withData });
    } else if (roll < 60) {
      if (roll < 48) this.#release += 1;
      else this.wantsMirror = !this.wantsMirror || roll >= 56;
      this.deploy();
    } else if (roll < 74 || snapshot === undefined)
      this.send({ kind: "snapshot-create", job: SHOP });
    else if (roll < 86)
      this.send({
        kind: "snapshot-restore",
        job: SHOP,
        id: snapshot.id,
        shared: [],
        ifVersion: null,
      });
    else if (roll < 89) this.send({ kind: "snapshot-remove", job: SHOP, id: snapshot.id });
    else if (roll < 95) this.prune(state);
    else this.send({ kind: "data-cancel", operation: openOperations(state)[0]?.id ?? "" });
  }

  /** Deletes all kept data that is no snapshot. */
  prune({ keptData }: ClusterState): void {
    const kept = [...keptData.values()]
      .filter(({ job, snapshot, dropped }) => job === SHOP && !snapshot && !dropped)
      .map(({ name: volume, slot, node, generation }) => ({ volume, slot, node, generation }));
    if (kept.length > 0) this.send({ kind: "data-prune", kept });
  }
}
