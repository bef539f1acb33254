import type { NodeId } from "../ids.ts";
import type { Changed, Directory } from "./directory.ts";
import { RowIndex } from "./row-index.ts";
import type { EndpointRow, ServiceRow } from "./rows.ts";
import { inState, isBehindName, isStarting, reachableOf } from "./targets.ts";

/** The name by which a container reaches its own node. */
export const OWN_NODE_NAME = "orch.internal";

/** One thing that a name can stand for. */
interface Meaning {
  readonly job: string;
  readonly addresses: () => readonly string[];
}

/** What names mean to the tasks of one node. A caller sees only the names of its own networks. */
export class Names {
  readonly #directory: Directory;
  readonly #nodeAddress: string;
  readonly #services: RowIndex<ServiceRow> = new RowIndex(serviceKeys);
  readonly #tasks: RowIndex<EndpointRow> = new RowIndex(taskKeys);
  readonly #servicesAt: RowIndex<ServiceRow> = new RowIndex(({ address }) => [address]);
  readonly #tasksAt: RowIndex<EndpointRow> = new RowIndex(({ address }) => [address]);
  #silent: ReadonlySet<NodeId> = new Set();

  /** The directory must still be empty. */
  constructor(directory: Directory, nodeAddress: string) {
    this.#directory = directory;
    this.#nodeAddress = nodeAddress;
  }

  /** Call this with every change of the directory. `silent`: the nodes that do not answer. */
  follow({ services, endpoints }: Changed, silent: ReadonlySet<NodeId>): void {
    this.#silent = silent;
    for (const index of [this.#services, this.#servicesAt]) index.follow(services);
    for (const index of [this.#tasks, this.#tasksAt]) index.follow(endpoints);
  }

  /** The task with this address. A live task wins over a lost one. */
  taskAt(address: string): EndpointRow | undefined {
    const rows = this.#tasksAt.get(address);
    return rows.find(({ state }) => state !== "unknown") ?? rows[0];
  }

  /**
   * Returns the addresses of a name, or null if the overlay has no such name for this caller. The
   * list is empty if the name stands for tasks and none of them runs. If the name is one of the
   * caller's own, its address comes first, because a server binds to the first address.
   */
  resolve(caller: EndpointRow, asked: string): readonly string[] | null {
    const name = asked.toLowerCase().replace(/\.$/, "");
    if (name === OWN_NODE_NAME) return [this.#nodeAddress];
    const links = (caller.links ?? []).map((link) => link.toLowerCase().split(":"));
    const [linked] = links.find(([, alias]) => alias === name) ?? [];
    return (linked === undefined ? null : this.#find(caller, linked)) ?? this.#find(caller, name);
  }

  #find(caller: EndpointRow, name: string): readonly string[] | null {
    const kinds = [
      this.#asService(caller, name),
      this.#asTask(caller, name),
      this.#asTasksOfService(caller, name),
    ];
    // Another job on a shared network must not be able to take over a name of the caller's job.
    const own = kinds.map((meanings) => meanings.filter(({ job }) => job === caller.job));
    const best = [...own, ...kinds].find((meanings) => meanings.length > 0);
    return best === undefined ? null : [...new Set(best.flatMap((each) => each.addresses()))];
  }

  /** Returns a name that leads back to the address, or null if the caller cannot reach it. */
  nameOf(caller: EndpointRow, address: string): string | null {
    if (address === this.#nodeAddress) return OWN_NODE_NAME;
    const task = this.taskAt(address);
    if (task !== undefined)
      return sharesNetwork(caller, task) ? this.#nameOfTask(caller, task) : null;
    const service = this.#servicesAt
      .get(address)
      .find(({ networks }) => networks.some(({ key }) => caller.networks.includes(key)));
    return service === undefined ? null : `${service.name}.${service.job}`;
  }

  /**
   * Hadoop and Kerberos expect the host name of a peer. But programs also check that the name leads
   * back, which that of a service does not, nor that of a slot during an update.
   */
  #nameOfTask(caller: EndpointRow, row: EndpointRow): string {
    const replica = replicaName(row, "-");
    // Scripts read the number of a replica from its name, which a host name made by orch lacks.
    const chosen = row.hostname?.endsWith(`-${row.task}`) === true ? null : row.hostname;
    const names = [chosen, replica, row.hostname, row.name].flatMap((name) => name ?? []);
    return names.find((name) => this.resolve(caller, name)?.join() === row.address) ?? replica;
  }

  #asService(caller: EndpointRow, name: string): readonly Meaning[] {
    // A replica with an active check uses the name to find the active one, as all others do.
    const isOwn = ({ key }: ServiceRow): boolean =>
      key === caller.service && caller.role === undefined;
    const services = visible(this.#services, caller, name);
    return [...services.filter(isOwn), ...services.filter((row) => !isOwn(row))].map((row) => ({
      job: row.job,
      addresses: () => {
        if (!isOwn(row) && !row.isDnsrr) return [row.address];
        const tasks = this.#directory.endpointsOf(row.key).filter(isBehindName);
        return isOwn(row) ? this.#ownFirst(caller, tasks) : this.#choose(caller, tasks);
      },
    }));
  }

  #asTask(caller: EndpointRow, name: string): readonly Meaning[] {
    const byJob = Map.groupBy(visible(this.#tasks, caller, name), ({ job }) => job);
    return [...byJob].map(([job, rows]) => ({ job, addresses: () => this.#named(caller, rows) }));
  }

  #asTasksOfService(caller: EndpointRow, name: string): readonly Meaning[] {
    const [, which, service] = /^(tasks|[1-9]\d*)\.(.+)$/.exec(name) ?? [];
    if (service === undefined) return [];
    return visible(this.#services, caller, service).map(({ job, key }) => ({
      job,
      addresses: () => {
        const rows = this.#directory.endpointsOf(key);
        if (which !== "tasks") {
          const inSlot = rows.filter(({ slot }) => which === `${slot}`);
          return this.#named(caller, inSlot);
        }
        const others = this.#choose(caller, rows).filter((each) => each !== caller.address);
        return key === caller.service ? [...others, caller.address] : others;
      },
    }));
  }

  /** For a name that singles out a task. Several have it while one replaces another. */
  #named(caller: EndpointRow, rows: readonly EndpointRow[]): readonly string[] {
    if (rows.some(({ task }) => task === caller.task)) return this.#ownFirst(caller, rows);
    const running = this.#choose(caller, rows);
    if (running.length > 0) return running;
    // A new member can ask to be called back before this node learns that it runs.
    return inState("waiting", rows, this.#silent)
      .filter((row) => sharesNetwork(caller, row))
      .map(({ address }) => address);
  }

  /** Leaves out the rest of the caller's slot, because some servers bind to all addresses. */
  #ownFirst(caller: EndpointRow, rows: readonly EndpointRow[]): readonly string[] {
    const others = rows.filter((row) => row.service !== caller.service || row.slot !== caller.slot);
    // The caller counts, so that the others are a last resort only if it is not ready either.
    return [caller.address, ...this.#choose(caller, [caller, ...others])];
  }

  #choose(caller: EndpointRow, tasks: readonly EndpointRow[]): readonly string[] {
    const rows = tasks.filter((row) => sharesNetwork(caller, row));
    // The members of a database cluster become healthy only after they have found each other.
    const starting = isStarting(caller) ? inState("unready", rows, this.#silent) : [];
    return [...reachableOf(rows, this.#silent), ...starting].map(({ address }) => address);
  }
}

function visible<Row>(index: RowIndex<Row>, caller: EndpointRow, name: string): readonly Row[] {
  return [...new Set(caller.networks.flatMap((network) => index.get(keyOf(network, name))))];
}

function sharesNetwork(caller: EndpointRow, { networks }: EndpointRow): boolean {
  return networks.some((network) => caller.networks.includes(network));
}

function keyOf(network: string, name: string): string {
  return `${network}\n${name.toLowerCase()}`;
}

/** As in Docker, the name of the network may follow each name. */
function keysIn(network: string, names: readonly string[]): readonly string[] {
  return names.flatMap((name) => [keyOf(network, name), keyOf(network, `${name}.${network}`)]);
}

function serviceKeys({ job, name, networks }: ServiceRow): readonly string[] {
  const names = [name, `${name}.${job}`, `${job}_${name}`];
  return networks.flatMap(({ key, aliases }) => keysIn(key, [...names, ...aliases]));
}

function taskKeys(row: EndpointRow): readonly string[] {
  const names = [replicaName(row, "-"), replicaName(row, "_")];
  if (row.name !== undefined) names.push(row.name);
  if (row.hostname !== null) names.push(row.hostname);
  return row.networks.flatMap((network) => keysIn(network, names));
}

/** The name that Docker Compose gives to a container. Its first version used underscores. */
function replicaName({ job, service, slot }: EndpointRow, separator: string): string {
  return [job, service.slice(job.length + 1), slot].join(separator);
}
