import { fault, OrchError } from "../../../lib/errors.ts";
import { type NodeId, nodeId } from "../../../state/ids.ts";
import { nodeSchema } from "../../../contract/nodes.ts";
import type { Network } from "../../core/ports/network.ts";
import type { Request } from "../../core/request.ts";
import type { LocalNode } from "../../local-node.ts";

/**
 * The timeout for asking the manager whether a node is down. After a timeout, that node is dialed
 * anyway.
 */
const GONE_READ_MS = 2_000;
/** If a relay fails with one of these errors, another relay may succeed. */
const RELAY_FAULTS: ReadonlySet<string> = new Set(["unreachable", "overloaded"]);

/** Finds a route to another node. */
export class PeerPaths {
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #network: Pick<Network, "self" | "isConnected">;

  constructor(
    local: Pick<LocalNode, "node" | "request">,
    network: Pick<Network, "self" | "isConnected">,
  ) {
    this.#local = local;
    this.#network = network;
  }

  /**
   * Reads from another node. In a large cluster, or behind NAT, this node may have no connection to
   * that node. It then asks a log holder to pass on the answer, because log holders are connected
   * to every node. If no log holder can do so, this node dials the other node itself, unless the
   * manager says that the other node is down.
   *
   * `open` sends the request to a peer. Its second argument is the node to which the peer must pass
   * it on; null if the peer answers itself. `what` names in errors what the other node has.
   */
  async *read<T>(
    node: NodeId,
    what: string,
    open: (peer: NodeId, onward: NodeId | null) => AsyncIterable<T>,
    signal: AbortSignal,
  ): AsyncGenerator<T, void, undefined> {
    for (const relay of this.#network.isConnected(node) ? [] : this.#relays()) {
      let begun = false;
      try {
        for await (const part of open(relay, node)) {
          begun = true;
          yield part;
        }
        return;
      } catch (error) {
        const isOfRelay = error instanceof OrchError && RELAY_FAULTS.has(error.fault.code);
        if (begun || signal.aborted || !isOfRelay) throw error;
      }
    }
    if (!this.#network.isConnected(node)) await this.#refuseGone(node, what);
    yield* open(node, null);
  }

  /**
   * Returns the target node of a relayed request. Throws OrchError `unreachable` if there is no
   * connection to the target, or if this node is a worker. This node never dials the target,
   * because the sender can do that itself.
   */
  relayTo(node: string): NodeId {
    const to = nodeId(node);
    if (this.#local.node.isWorker) {
      const message = `Node ${this.#network.self} is a worker, so it passes no request on`;
      throw new OrchError(fault("unreachable", message, "", { node: to }));
    }
    if (this.#network.isConnected(to)) return to;
    const message = `Node ${this.#network.self} has no connection to node ${to}`;
    const hint = "Check with `orch node ls` whether the node is up.";
    throw new OrchError(fault("unreachable", message, hint, { node: to }));
  }

  /** Throws not-found if the node was removed, and unreachable if the manager declared it down. */
  async #refuseGone(node: NodeId, what: string): Promise<void> {
    const read: Request = { kind: "read", query: { kind: "node", node }, stale: false };
    const response = await this.#local.request(read, GONE_READ_MS);
    if (response.kind === "refused" && response.fault.code === "not-found") {
      const message = `${what} is lost, because its node was removed from the cluster`;
      throw new OrchError(fault("not-found", message, "", { node }));
    }
    if (response.kind === "refused") return;
    const { name, status } = nodeSchema.parse(response.body);
    if (status !== "down") return;
    const message = `${what} is on node ${name}, which is down`;
    const hint = "Try again when `orch node ls` shows that the node is ready.";
    throw new OrchError(fault("unreachable", message, hint, { node, isDown: true }));
  }

  /**
   * The log holders that this node is connected to. The manager comes last, because it has the most
   * work.
   */
  #relays(): NodeId[] {
    const { node } = this.#local;
    const holders = node.memberList.others("holders").filter((id) => this.#network.isConnected(id));
    return holders.toSorted((a, b) => Number(a === node.manager) - Number(b === node.manager));
  }
}
