import type { TaskId } from "../../../../state/ids.ts";
import type { EndpointRow } from "../../../../state/overlay/rows.ts";
import type { ElementStore } from "./element-store.ts";

interface Group {
  readonly number: number;
  readonly networks: readonly string[];
  members: number;
}

/**
 * Keeps the set `allowed` up to date. It pairs each task of this node with groups of tasks that
 * have the same networks, because pairs of tasks could be millions.
 */
export class Groups {
  readonly #store: ElementStore;
  readonly #groups: Map<string, Group> = new Map();
  readonly #byNetwork: Map<string, Set<Group>> = new Map();
  readonly #callers: Map<TaskId, EndpointRow> = new Map();
  #lastNumber = 0;

  constructor(store: ElementStore) {
    this.#store = store;
  }

  numberOf({ networks }: EndpointRow): number {
    return this.#groups.get(networks.join())?.number ?? 0;
  }

  join({ networks }: EndpointRow): void {
    const known = this.#groups.get(networks.join());
    const group = known ?? { number: ++this.#lastNumber, networks, members: 0 };
    group.members += 1;
    if (known !== undefined) return;
    this.#groups.set(networks.join(), group);
    for (const key of networks)
      this.#byNetwork.set(key, (this.#byNetwork.get(key) ?? new Set<Group>()).add(group));
    for (const caller of this.#callers.values()) this.#allow(caller, group, true);
  }

  leave({ networks }: EndpointRow): void {
    const group = this.#groups.get(networks.join());
    if (group === undefined || --group.members > 0) return;
    this.#groups.delete(networks.join());
    for (const key of networks) {
      this.#byNetwork.get(key)?.delete(group);
      if (this.#byNetwork.get(key)?.size === 0) this.#byNetwork.delete(key);
    }
    for (const caller of this.#callers.values()) this.#allow(caller, group, false);
  }

  /** Adds or removes a task of this node. */
  setCaller(caller: EndpointRow, isThere: boolean): void {
    if (isThere) this.#callers.set(caller.task, caller);
    else this.#callers.delete(caller.task);
    for (const key of caller.networks)
      for (const group of this.#byNetwork.get(key) ?? []) this.#allow(caller, group, isThere);
  }

  #allow({ task, address, networks }: EndpointRow, group: Group, isAllowed: boolean): void {
    if (!networks.some((key) => group.networks.includes(key))) return;
    const { number } = group;
    this.#store.put(
      `call ${task} ${number}`,
      isAllowed ? [["allowed", `${address} . ${number}`]] : [],
    );
  }
}
