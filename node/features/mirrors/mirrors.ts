import { existsSync } from "node:fs";
import { MIRROR_RUN_FOLDER } from "../../../state/data/mirror-sets.ts";
import type { MirrorOrder } from "../../../state/data/mirror-orders.ts";
import type { ContainerSpec } from "../../../runtime/engine.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Keepers, KeepersParts } from "./keepers.ts";
import { MIRROR } from "./request.ts";

export interface Mirrors {
  /** Null ends the node's work, and leaves the mounts and links to the next process. */
  readonly update: (orders: readonly MirrorOrder[] | null) => void;
  /** Resolves when the container's mirrored data is mounted. Throws OrchError. */
  readonly check: (container: ContainerSpec) => Promise<void>;
  /** Ends all mounts, because the machine shuts down or the node has left its cluster. */
  readonly close: (hasLeft: boolean) => Promise<void>;
}

/** A node without mirror sets loads none of their code. */
export function mirrors(parts: Omit<KeepersParts, "ask"> & { readonly peers: Peers }): Mirrors {
  let keepers: Promise<Keepers> | undefined;
  const load = (): Promise<Keepers> =>
    (keepers ??= import("./keepers.ts").then((code) => new code.Keepers({ ...parts, ask })));
  const ask = parts.peers.question(MIRROR, async (...call) => (await load()).answer(...call));
  return {
    update: (orders) => {
      const hasWork = orders !== null && (orders.length > 0 || existsSync(MIRROR_RUN_FOLDER));
      if (hasWork || keepers !== undefined) void load().then((all) => all.update(orders));
    },
    close: async (hasLeft) => {
      if (keepers !== undefined || existsSync(MIRROR_RUN_FOLDER))
        await (await load()).close(hasLeft);
    },
    check: async (container) => (await load()).check(container),
  };
}
