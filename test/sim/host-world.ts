import type { Fault } from "../../lib/errors.ts";
import type { Effect, NodeInput } from "../../node/core/effect.ts";
import type { NodeId } from "../../state/ids.ts";
import type { EventQueue } from "./event-queue.ts";
import type { SimHost } from "./host.ts";
import type { SimNetwork } from "./network.ts";
import type { SimOptions } from "./options.ts";

/** What a simulated machine needs from the world around it. */
export interface HostWorld {
  readonly queue: EventQueue;
  readonly network: SimNetwork;
  readonly options: SimOptions;
  readonly hosts: ReadonlyMap<NodeId, SimHost>;
  faultsOn: boolean;
  /**
   * Set for thousands of nodes, of which none is removed or loses its cluster. Nodes then get the
   * sender's own objects, because so many copies of the member list would not fit into memory.
   */
  readonly isLarge?: true;
  /** The process at the other end of a host's stream with a node; undefined if there is none. */
  peerOf(from: SimHost, id: NodeId): SimHost | undefined;
  count(name: string): void;
  /**
   * Called before a message is sent. Checks that the votes and entries confirmed by the message are
   * on disk.
   */
  sending(from: SimHost, effect: Extract<Effect, { kind: "send" }>): void;
  /** Called when a node has ended by itself. */
  stopped(host: SimHost, reason: Fault): void;
  /** Called after every turn of a running node. */
  handled(host: SimHost, inputs: readonly NodeInput[], effects: readonly Effect[]): void;
}
