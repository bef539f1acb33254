import { blockOf, ipv4Number, ipv4Text } from "../../../../lib/net/ip-range.ts";
import type { NodeId } from "../../../../state/ids.ts";
import { subnetNumber } from "../../../../state/overlay/addresses.ts";
import type { Changed, Directory, Replaced } from "../../../../state/overlay/directory.ts";
import { isTakenOn } from "../../../../state/overlay/handover.ts";
import {
  type EndpointRow,
  type IngressPort,
  innerPort,
  type PeerRow,
  portName,
} from "../../../../state/overlay/rows.ts";
import { innerTargetsOf, targetsOf } from "../../../../state/overlay/targets.ts";
import type { Site } from "../site.ts";
import { type Element, ElementStore } from "./element-store.ts";
import { Groups } from "./groups.ts";
import { peerMark } from "./marks.ts";
import { MAX_TARGETS } from "./rules.ts";
import { updateWorkers } from "./workers.ts";

/** What only this node knows. */
export interface Local {
  readonly silent: ReadonlySet<NodeId>;
  /** The published ports that the agent holds. Another program may listen on the others. */
  readonly heldPorts: ReadonlySet<string>;
}

/** A task that no longer gets new connections. `answers`: whether it finishes handshakes. */
export interface Retired {
  readonly address: string;
  readonly answers: "yes" | "maybe" | "no";
}

/** Turns the rows of the directory into the elements of the kernel's sets. It does no I/O. */
export class Elements {
  readonly store: ElementStore = new ElementStore();
  readonly #groups: Groups = new Groups(this.store);
  readonly #site: Site;
  readonly #directory: Directory;
  readonly #targets: Map<string, readonly EndpointRow[]> = new Map();
  #local: Local;

  /** Begins with all rows of the directory. */
  constructor(site: Site, directory: Directory, local: Local) {
    this.#site = site;
    this.#directory = directory;
    this.#local = local;
    const { peers, services, endpoints } = directory;
    this.update(
      { peers: added(peers), services: added(services), endpoints: added(endpoints) },
      local,
    );
  }

  update(changed: Changed, local: Local): readonly Retired[] {
    const nodes = differences(local.silent, this.#local.silent);
    const ports = new Set(differences(local.heldPorts, this.#local.heldPorts));
    this.#local = local;
    const services = new Set(
      changed.services.flatMap((row) => (row.after ?? row.before)?.key ?? []),
    );
    for (const { before, after } of changed.peers) {
      if (before !== undefined) this.store.put(`node ${before.node}`, []);
      if (after !== undefined) this.store.put(`node ${after.node}`, this.#ofPeer(after));
    }
    updateWorkers(this.store, this.#site, this.#directory, changed);
    const reviewed = nodes
      .flatMap((node) => this.#directory.endpointsOn(node))
      .map((row) => ({ before: row, after: row }));
    for (const each of [...changed.endpoints, ...reviewed]) {
      this.#replaceEndpoint(each);
      for (const row of [each.before, each.after]) if (row !== undefined) services.add(row.service);
    }
    for (const row of ports.size === 0 ? [] : this.#directory.services.values())
      if (row.ports.some((port) => ports.has(portName(port)))) services.add(row.key);
    return [...services].flatMap((key) => this.#updateService(key));
  }

  /** The addresses of all tasks that get new connections. */
  targetAddresses(): ReadonlySet<string> {
    return new Set([...this.#targets.values()].flat().map(({ address }) => address));
  }

  #ofPeer({ node, subnet, addresses }: PeerRow): readonly Element[] {
    if (node === this.#site.node) return [];
    const first = ipv4Text(blockOf(subnet).first);
    const hosts = addresses.flatMap((address) => ipv4Number(address.split("/")[2] ?? "") ?? []);
    return [
      ["peer_marks", first, String(peerMark(this.#site.range, subnet))],
      ...hosts.map((host): Element => ["machines", `${ipv4Text(host)} . ${first}`]),
    ];
  }

  #replaceEndpoint({ before, after }: Replaced<EndpointRow>): void {
    const self = this.#site.node;
    // Join first, so that a group with this task alone keeps its number.
    if (after !== undefined) this.#groups.join(after);
    if (before !== undefined) {
      if (before.node === self) this.#groups.setCaller(before, false);
      this.#groups.leave(before);
      this.store.put(`task ${before.task}`, []);
    }
    if (after === undefined) return;
    const { address, node } = after;
    const elements: Element[] = [["groups", address, String(this.#groups.numberOf(after))]];
    if (node === self) {
      this.#groups.setCaller(after, true);
      elements.push(["hairpins", `${address} . ${address}`]);
      for (const { protocol, container } of after.ipv6Ports ?? [])
        elements.push(["ipv6_ports", `${address} . ${protocol} . ${container}`]);
      if (!after.isInternal) elements.push(["outbound", address]);
      if (after.isIsolated) elements.push(["isolated", address]);
    }
    this.store.put(`task ${after.task}`, elements);
  }

  #updateService(key: string): readonly Retired[] {
    const { silent } = this.#local;
    const service = this.#directory.services.get(key);
    const endpoints = service === undefined ? [] : this.#directory.endpointsOf(key);
    const ready = targetsOf(endpoints, silent);
    const targets = this.#share(ready.length > 0 ? ready : innerTargetsOf(endpoints, silent));
    const held = service?.ports.filter((port) => this.#local.heldPorts.has(portName(port))) ?? [];
    const taken = service?.takenPorts?.filter((port) => isTakenOn(port, this.#site.node)) ?? [];
    // While no task serves, the other program keeps the connections to a taken port.
    const ports = ready.length > 0 ? [...held, ...taken] : held;
    // A check that fails once must not break the connections to the only primary.
    const passive = ready.length > 0 ? endpoints.filter(({ role }) => role === "passive") : [];
    this.store.put(`service ${key}`, [
      ...passive.map(({ address }): Element => ["passive", address]),
      ...targets.map(({ address }, i): Element => [
        "targets",
        `${service?.address} . ${i}`,
        address,
      ]),
      ...ports.flatMap((port) => this.#ofPort(port, endpoints)),
    ]);
    const kept = new Set(targets.map(({ task }) => task));
    const left = (this.#targets.get(key) ?? []).filter(({ task }) => !kept.has(task));
    if (targets.length === 0) this.#targets.delete(key);
    else this.#targets.set(key, targets);
    return left.map(({ task, node, address }) => {
      const state = this.#directory.endpoints.get(task)?.state;
      if (state === undefined || state === "waiting" || silent.has(node))
        return { address, answers: "no" };
      return { address, answers: state === "draining" ? "yes" : "maybe" };
    });
  }

  #ofPort(port: IngressPort, endpoints: readonly EndpointRow[]): readonly Element[] {
    const name = portName(port);
    const all = targetsOf(
      endpoints.filter((row) => innerPort(row, name)),
      this.#local.silent,
    );
    const near = all.filter(({ node }) => node === this.#site.node);
    const key = `${port.protocol} . ${port.host}`;
    const targets = this.#share(near.length > 0 ? near : all).map((row, i): Element => [
      "port_targets",
      `${key} . ${i}`,
      `${row.address} . ${innerPort(row, name)}`,
    ]);
    return [["ports", key], ...targets];
  }

  /** If a service has too many tasks, each node takes another part of them. */
  #share(rows: readonly EndpointRow[]): readonly EndpointRow[] {
    if (rows.length <= MAX_TARGETS) return rows;
    const start = (subnetNumber(this.#site.range, this.#site.subnet) * MAX_TARGETS) % rows.length;
    return [...rows, ...rows].slice(start, start + MAX_TARGETS);
  }
}

function added<Row>(rows: ReadonlyMap<string, Row>): readonly Replaced<Row>[] {
  return [...rows.values()].map((after) => ({ before: undefined, after }));
}

function differences<T>(a: ReadonlySet<T>, b: ReadonlySet<T>): readonly T[] {
  return [...a, ...b].filter((each) => a.has(each) !== b.has(each));
}
