import { ingressHost } from "../overlay/membership.ts";
import type { PortSpec, Resources } from "../spec.ts";
import { type DeviceUse, withGrants } from "../services/devices.ts";
import { DraftMap, type WritableMap } from "../collections/draft-map.ts";
import type { Task } from "../tasks/task.ts";

/**
 * The resources and ports that the tasks on a node take. Tasks that have ended do not count. The
 * values change when tasks change, so read them at once and do not store this object.
 */
export interface Allocation {
  readonly resources: Resources;
  readonly devices: DeviceUse;
  /** The pending tasks that claim this node, in no fixed order. */
  readonly claimants: readonly Task[];
  /**
   * The host ports that are taken, as `portKey` writes them. Do not iterate over the set, because
   * its order differs between nodes.
   */
  readonly hostPorts: Pick<ReadonlySet<string>, "has" | "size">;
  /** The addresses of the overlay that are taken. */
  readonly addresses: Pick<ReadonlySet<string>, "has" | "size">;
  readonly tasks: number;
  /** How many of the tasks reserve no CPU, and how many reserve no memory. */
  readonly unreserved: { readonly cpu: number; readonly memory: number };
  /**
   * The port that the scheduler last chose from the node's port range, or 0 if it has chosen none.
   */
  readonly portCursor: number;
}

/** Returns the text that stands for a host port in a set, such as `tcp/8080`. */
export function portKey(port: { readonly host: number; readonly protocol: string }): string {
  return `${port.protocol}/${port.host}`;
}

/** Whether the scheduler chooses the host port from the node's own port range. */
export function isFromNodeRange({ host, hostRange }: PortSpec): boolean {
  return host === null && hostRange === undefined;
}

/** The ports of a task that only its own node answers. No other task there can have them. */
export function nodePorts({ spec, ports }: Pick<Task, "spec" | "ports">): Task["ports"] {
  return spec.overlay === undefined ? ports : ports.filter((_, i) => ingressHost(spec, i) === null);
}

const NO_TASKS: readonly Task[] = [];
const NO_DEVICES: DeviceUse = new Map();

/** An allocation that is updated whenever a task is placed or ends. */
export class NodeAllocation implements Allocation {
  hostPorts: WritableMap<string, true> = new Map();
  addresses: WritableMap<string, true> = new Map();
  resources: Resources = { cpuMilli: 0, memoryMib: 0, diskMib: 0 };
  unreserved: { readonly cpu: number; readonly memory: number } = { cpu: 0, memory: 0 };
  devices: DeviceUse = NO_DEVICES;
  claimants: readonly Task[] = NO_TASKS;
  tasks = 0;
  portCursor = 0;

  /** Returns a copy that is valid until this allocation changes. */
  draft(): NodeAllocation {
    const draft = Object.assign(new NodeAllocation(), this);
    draft.hostPorts = new DraftMap(this.hostPorts);
    draft.addresses = new DraftMap(this.addresses);
    return draft;
  }

  take(task: Task): void {
    this.#count(task, 1);
    for (const port of nodePorts(task)) this.hostPorts.set(portKey(port), true);
    if (task.address !== null) this.addresses.set(task.address, true);
  }

  release(task: Task): void {
    this.#count(task, -1);
    for (const port of nodePorts(task)) this.hostPorts.delete(portKey(port));
    if (task.address !== null) this.addresses.delete(task.address);
  }

  /** Adds (1) or removes (-1) the claim of a task. */
  claim(task: Task, sign: 1 | -1): void {
    const others = this.claimants.filter(({ id }) => id !== task.id);
    this.claimants = sign === 1 ? [...others, task] : others;
    // The scheduler notices a change of the allocation by this object.
    this.resources = { ...this.resources };
  }

  #count(task: Task, sign: 1 | -1): void {
    const ask = task.spec.reservations;
    this.tasks += sign;
    if (task.devices !== undefined) this.devices = withGrants(this.devices, task.devices, sign);
    this.resources = {
      cpuMilli: this.resources.cpuMilli + sign * ask.cpuMilli,
      memoryMib: this.resources.memoryMib + sign * ask.memoryMib,
      diskMib: this.resources.diskMib + sign * ask.diskMib,
    };
    this.unreserved = {
      cpu: this.unreserved.cpu + (ask.cpuMilli === 0 ? sign : 0),
      memory: this.unreserved.memory + (ask.memoryMib === 0 ? sign : 0),
    };
  }
}

export const NOTHING_ALLOCATED: Allocation = new NodeAllocation();
