import { Prng } from "../../lib/prng.ts";
import type { UserCommand } from "../../node/core/request.ts";
import type { ClusterState } from "../../state/cluster.ts";
import type { NodeId } from "../../state/ids.ts";
import { editIndex } from "../../state/tasks/maintenance.ts";
import { MOVER } from "./picky-engines.ts";
import { FILES } from "./workload.ts";
import type { SimWorld } from "./world.ts";

const REQUEST_MS = 2_000;
const AVAILABILITIES = ["active", "active", "cordoned", "draining", "forced"] as const;

/** An operator who drains, cordons and labels nodes, and rebalances tasks. */
export class Operator {
  readonly #world: SimWorld;
  readonly #prng: Prng;
  #keys = 0;

  constructor(world: SimWorld) {
    this.#world = world;
    this.#prng = new Prng(world.options.seed ^ 0xd4a1);
  }

  /** Sends random commands until the faults end. */
  begin(): void {
    const world = this.#world;
    const prng = this.#prng;
    world.queue.after(prng.between(1, 6_000), () => {
      if (!world.faultsOn) return this.#reopen();
      const node = prng.pick([...world.hosts.keys()]);
      const tasks = [...(this.#state?.tasks.keys() ?? [])].filter(() => prng.chance(200));
      const labels = { disk: prng.pick(["ssd", null]) };
      const availability = prng.pick(AVAILABILITIES);
      world.count("maintenance");
      if (prng.chance(600)) this.#write({ kind: "node-availability", node, availability });
      else if (prng.chance(500)) this.#write({ kind: "rebalance", tasks });
      else if (this.#keys % 2 === 0) this.#useDockerApi(node, labels);
      else this.#write({ kind: "node-labels", node, labels, datacenter: null });
      this.begin();
    });
  }

  /** Sends the commands that carry a version, which may be stale when they arrive. */
  #useDockerApi(node: NodeId, labels: { readonly disk: string | null }): void {
    const state = this.#state;
    const record = state?.nodes.get(node);
    if (state === undefined || record === undefined) return;
    const ifIndex = editIndex(record);
    this.#write({ kind: "node-update", node, ifIndex, labels, availability: "active", title: "" });
    const name = this.#prng.pick(["spare", `${FILES}_default`]);
    const createdIndex = state.networks.get(name)?.createdIndex;
    if (createdIndex === undefined) this.#write({ kind: "network-create", network: { name } });
    else this.#write({ kind: "network-remove", name, createdIndex });
    for (const [key, config] of [...state.configs].slice(0, 1))
      this.#write({
        kind: "config-labels",
        of: "config",
        key,
        labels: { node },
        ifIndex: config.modifiedIndex,
      });
  }

  /** Lets nodes take tasks again. A forced drain must first have emptied its node. */
  #reopen(): void {
    const state = this.#state;
    // The drill with this job drains a node, and opens it again by itself.
    if (state?.jobs.has(MOVER) === true) return;
    for (const { id, availability, emptyByMs } of state?.nodes.values() ?? []) {
      const isDone = emptyByMs === undefined || state?.allocated(id).tasks === 0;
      if (availability !== undefined && isDone)
        this.#write({ kind: "node-availability", node: id, availability: "active" });
    }
    this.#world.queue.after(REQUEST_MS, () => this.#reopen());
  }

  get #state(): ClusterState | undefined {
    return this.#world.running().find(({ node }) => node?.isManager === true)?.node?.replica.state;
  }

  #write(command: UserCommand): void {
    const hosts = this.#world.running();
    if (hosts.length === 0) return;
    this.#world.say(JSON.stringify(command));
    const key = `operator-${++this.#keys}`;
    this.#prng.pick(hosts).request({ kind: "write", key, command }, REQUEST_MS, () => {});
  }
}
