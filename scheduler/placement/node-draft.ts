import { type Allocation, isFromNodeRange, portKey } from "../../state/jobs/allocation.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import { TASKS_PER_SUBNET } from "../../state/overlay/addresses.ts";
import { ingressHost, needsAddress } from "../../state/overlay/membership.ts";
import type { GpuShape } from "../../state/services/gpu-mix.ts";
import { type DeviceUse, grantsOn, withGrants } from "../../state/services/devices.ts";
import type { Resources, ServiceSpec } from "../../state/spec.ts";
import type { TaskPort } from "../../state/tasks/task.ts";
import type { NodeLoad } from "../busy-nodes.ts";
import type { Exclusion } from "../../state/tasks/reason.ts";

/**
 * The CPU and memory that the score counts for a task that reserves none. If such tasks counted as
 * nothing, they would all go to the same node.
 */
export const DEFAULT_ASK = { cpuMilli: 100, memoryMib: 64 } as const;

/** The pool to which a draft belongs. */
export interface DraftOwner {
  readonly gpuMix: readonly GpuShape[];
  /** Whether some service publishes this port on every node. */
  readonly isIngress: (key: string) => boolean;
  readonly changed: (index: number) => void;
}

interface InPool {
  readonly owner: DraftOwner;
  readonly index: number;
  readonly load: NodeLoad;
}

/** A node as it will be after the steps that this scheduler pass has planned so far. */
export class NodeDraft {
  readonly record: NodeRecord;
  /** The position in the pool. */
  readonly index: number;
  readonly load: NodeLoad;
  /** Copies from the record. Rankings read them often, and the record is far away in memory. */
  readonly name: string;
  readonly cpuMilli: number;
  readonly memoryMib: number;
  readonly diskMib: number;
  readonly hasDiskPressure: boolean;
  /** How many tasks are placed here and have not ended. */
  tasks: number;
  /** How many of them have an address in the overlay. */
  addresses: number;
  /**
   * The resources that are not reserved. A number is negative if the node now has less than its
   * tasks reserve.
   */
  freeCpuMilli: number;
  freeMemoryMib: number;
  freeDiskMib: number;
  /**
   * The reserved resources as the score counts them. Tasks that reserve nothing count with
   * DEFAULT_ASK.
   */
  weightCpuMilli: number;
  weightMemoryMib: number;
  devices: DeviceUse;
  readonly claimants: Allocation["claimants"];
  readonly #portsBefore: Allocation["hostPorts"];
  #portsAdded: Set<string> | null = null;
  readonly #owner: DraftOwner;
  /** The resources of the allocation. Null after a change of the draft. */
  #source: Resources | null;
  #cursor: number;
  readonly #hadPorts: boolean;

  constructor(record: NodeRecord, allocation: Allocation, { owner, index, load }: InPool) {
    const { resources, unreserved } = allocation;
    this.record = record;
    this.name = record.name;
    this.cpuMilli = record.resources.cpuMilli;
    this.memoryMib = record.resources.memoryMib;
    this.diskMib = record.resources.diskMib;
    this.hasDiskPressure = record.diskPressure !== null;
    this.tasks = allocation.tasks;
    this.devices = allocation.devices;
    this.claimants = allocation.claimants;
    this.addresses = allocation.addresses.size;
    this.#owner = owner;
    this.index = index;
    this.load = load;
    this.#source = resources;
    this.freeCpuMilli = this.cpuMilli - resources.cpuMilli;
    this.freeMemoryMib = this.memoryMib - resources.memoryMib;
    this.freeDiskMib = this.diskMib - resources.diskMib;
    this.weightCpuMilli = resources.cpuMilli + unreserved.cpu * DEFAULT_ASK.cpuMilli;
    this.weightMemoryMib = resources.memoryMib + unreserved.memory * DEFAULT_ASK.memoryMib;
    this.#portsBefore = allocation.hostPorts;
    this.#hadPorts = allocation.hostPorts.size > 0;
    this.#cursor = allocation.portCursor;
  }

  /** Returns the node as it would be with other tasks. The result is not part of the pool. */
  withOnly(allocation: Allocation): NodeDraft {
    const { record, index, load } = this;
    return new NodeDraft(record, allocation, { owner: this.#owner, index, load });
  }

  /** Whether a new draft with this allocation and load would be the same. */
  shows({ resources }: Allocation, { lacks, points }: NodeLoad): boolean {
    // An allocation gets a new object for its resources with every change.
    return resources === this.#source && lacks === this.load.lacks && points === this.load.points;
  }

  /** Whether all rules and terms surely give the same result for both drafts of a node. */
  ranksLike(other: NodeDraft): boolean {
    return (
      this.#hasOnlyAmounts &&
      other.#hasOnlyAmounts &&
      this.tasks === other.tasks &&
      this.addresses === other.addresses &&
      this.load.lacks === other.load.lacks &&
      this.load.points === other.load.points &&
      this.freeCpuMilli === other.freeCpuMilli &&
      this.freeMemoryMib === other.freeMemoryMib &&
      this.freeDiskMib === other.freeDiskMib &&
      this.weightCpuMilli === other.weightCpuMilli &&
      this.weightMemoryMib === other.weightMemoryMib
    );
  }

  get #hasOnlyAmounts(): boolean {
    return (
      !this.#hadPorts &&
      this.#portsAdded === null &&
      this.devices.size + this.claimants.length === 0
    );
  }

  /** Every change of the draft must call this, so that the rankings follow it. */
  #changed(): void {
    this.#source = null;
    this.#owner.changed(this.index);
  }

  /** Whether the node is in the usual condition, in which the rules with `sparesPlain` pass it. */
  get isPlain(): boolean {
    return (
      !this.hasDiskPressure && this.claimants.length === 0 && this.addresses < TASKS_PER_SUBNET
    );
  }

  get gpuMix(): readonly GpuShape[] {
    return this.#owner.gpuMix;
  }

  hasPortTaken(port: { readonly host: number; readonly protocol: string }): boolean {
    const key = portKey(port);
    return this.#portsBefore.has(key) || this.#portsAdded?.has(key) === true;
  }

  /**
   * Returns the host ports that the service's next task would get here, in the order of the spec.
   * Returns null if a host port in the spec is taken, or if the node's port range has too few free
   * ports. The range is used round-robin to delay reuse, because connections to a port's previous
   * task may still be open.
   */
  choosePorts(service: ServiceSpec): readonly TaskPort[] | null {
    if (service.ports.length === 0) return [];
    const taken = new Set<string>();
    for (const [i, { host, protocol }] of service.ports.entries()) {
      if (host === null || ingressHost(service, i) !== null) continue;
      if (this.hasPortTaken({ host, protocol })) return null;
      taken.add(portKey({ host, protocol }));
    }
    const ports: TaskPort[] = [];
    let cursor = this.#cursor;
    for (const [i, { container, host: named, hostRange, protocol }] of service.ports.entries()) {
      const wanted = ingressHost(service, i) ?? named;
      const host =
        wanted ??
        (hostRange === undefined
          ? this.#nextFree(this.record.portRange, cursor, protocol, taken)
          : this.#nextFree(hostRange, 0, protocol, taken));
      if (host === null) return null;
      if (wanted === null && hostRange === undefined) cursor = host;
      taken.add(portKey({ host, protocol }));
      ports.push({ container, host, protocol });
    }
    return ports;
  }

  /** Places one task of the service on this node. `ports` must come from `choosePorts`. */
  take(service: ServiceSpec, ports: readonly TaskPort[]): void {
    const ask = service.reservations;
    this.#changed();
    this.tasks += 1;
    if (needsAddress(service)) this.addresses += 1;
    this.freeCpuMilli -= ask.cpuMilli;
    this.freeMemoryMib -= ask.memoryMib;
    this.freeDiskMib -= ask.diskMib;
    this.devices = withGrants(this.devices, grantsOn(this.record, this.devices, service));
    this.weightCpuMilli += ask.cpuMilli || DEFAULT_ASK.cpuMilli;
    this.weightMemoryMib += ask.memoryMib || DEFAULT_ASK.memoryMib;
    for (const [i, port] of ports.entries()) {
      if (ingressHost(service, i) !== null) continue;
      (this.#portsAdded ??= new Set()).add(portKey(port));
      const wanted = service.ports[i];
      if (wanted !== undefined && isFromNodeRange(wanted)) this.#cursor = port.host;
    }
  }

  #nextFree(
    { first, last }: NodeRecord["portRange"],
    cursor: number,
    protocol: "tcp" | "udp",
    taken: ReadonlySet<string>,
  ): number | null {
    const size = last - first + 1;
    const start = cursor >= first && cursor < last ? cursor + 1 : first;
    for (let i = 0; i < size; i++) {
      const host = first + ((start - first + i) % size);
      const key = portKey({ host, protocol });
      if (!this.hasPortTaken({ host, protocol }) && !taken.has(key) && !this.#owner.isIngress(key))
        return host;
    }
    return null;
  }
}

/** One condition that a node must meet to get a task of some service. */
export interface Rule {
  /** Names the rule in decisions. */
  readonly name: string;
  /** `replicas`: how many tasks of the service the node has. */
  readonly passes: (draft: NodeDraft, replicas: number) => boolean;
  /** Describes the nodes that the rule has excluded. */
  readonly exclusion: (drafts: readonly NodeDraft[]) => Exclusion;
  /** Whether the rule is ignored for a slot that is tied to the node. */
  readonly isSoft?: boolean;
  /** Whether the rule passes each node that `isPlain` and has no task of the service. */
  readonly sparesPlain?: boolean;
  /** Set if the rule reads nothing but the value of this attribute. */
  readonly attribute?: string | undefined;
}
