import type { NodeId } from "../../../../state/ids.ts";
import type { PeerRow } from "../../../../state/overlay/rows.ts";

/** An idle connection outlasts a cut that ends this soon after its machine was given up. */
export const IDLE_GRACE_MS = 10_000;

/** The connections with a machine that are to be nudged. */
export interface Due {
  readonly subnet: string;
  readonly sparesIdle: boolean;
}

/**
 * Decides which machines are dead, and when their connections are nudged. A machine is dead if the
 * manager has declared its node down and its tunnel is silent too. No I/O: time is an argument.
 */
export class LostMachines {
  /** By subnet. A machine that answers has no entry. */
  readonly #states: Map<string, "silent" | "dead"> = new Map();
  /** When the connections with each subnet are nudged once more. */
  readonly #againAtMs: Map<string, number> = new Map();

  /** The subnets of the dead machines. */
  get dead(): readonly string[] {
    return [...this.#states].flatMap(([subnet, state]) => (state === "dead" ? subnet : []));
  }

  /** Infinity if nothing is planned. */
  get nextAtMs(): number {
    return Math.min(...this.#againAtMs.values());
  }

  /** Takes the rows of all other nodes. Returns the connections to nudge at once. */
  update(
    peers: readonly Pick<PeerRow, "node" | "subnet" | "isDown">[],
    silent: ReadonlySet<NodeId>,
    nowMs: number,
  ): readonly Due[] {
    // A silent machine whose node is removed stays dead until another node gets its subnet.
    const next = new Map<string, "silent" | "dead" | undefined>();
    for (const subnet of this.#states.keys()) next.set(subnet, "dead");
    for (const { node, subnet, isDown } of peers) {
      if (silent.has(node)) next.set(subnet, isDown ? "dead" : "silent");
      else if (next.has(subnet)) next.set(subnet, undefined);
    }
    const due: Due[] = [];
    for (const [subnet, state] of next) {
      if (state === this.#states.get(subnet)) continue;
      if (state === undefined) this.#states.delete(subnet);
      else this.#states.set(subnet, state);
      if (state === "silent") continue;
      // A machine that answers again may have rebooted, or may have reset its own ends.
      due.push({ subnet, sparesIdle: state === "dead" });
      this.#againAtMs.set(subnet, nowMs + IDLE_GRACE_MS);
    }
    return due;
  }

  /** Returns the planned nudges whose time has come, and forgets them. */
  takeDue(nowMs: number): readonly Due[] {
    const subnets = [...this.#againAtMs].filter(([, atMs]) => atMs <= nowMs);
    for (const [subnet] of subnets) this.#againAtMs.delete(subnet);
    return subnets.map(([subnet]) => ({ subnet, sparesIdle: false }));
  }
}
