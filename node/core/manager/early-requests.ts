import type { NodeId } from "../../../state/ids.ts";
import { type ForwardedRequest, type NodeMessage, tryAgain } from "../message.ts";
import { REQUESTS_MAX } from "../timing.ts";

/**
 * Queues requests that reach a new leader before it becomes the manager, which happens when its
 * first entry is committed. Refusing them would make the senders retry a tick later, and so delay
 * every write during a failover.
 */
export class EarlyRequests {
  readonly #send: (to: NodeId, message: NodeMessage) => void;
  #requests: ForwardedRequest[] = [];

  constructor(send: (to: NodeId, message: NodeMessage) => void) {
    this.#send = send;
  }

  /**
   * If this node leads, keeps the request until `take` or `reject` is called. Refuses it if this
   * node does not lead or already keeps too many requests. `manager`: the manager as far as this
   * node knows.
   */
  queue(request: ForwardedRequest, leads: boolean, manager: NodeId | null): void {
    if (leads && this.#requests.length < REQUESTS_MAX) this.#requests.push(request);
    else this.#refuse(request, manager);
  }

  /** Returns the held requests. Call this when this node begins to manage. */
  take(): readonly ForwardedRequest[] {
    const requests = this.#requests;
    this.#requests = [];
    return requests;
  }

  /** Refuses the held requests. Call this when this node no longer leads. */
  reject(manager: NodeId | null): void {
    for (const request of this.take()) this.#refuse(request, manager);
  }

  #refuse({ from, id }: ForwardedRequest, manager: NodeId | null): void {
    this.#send(from, tryAgain(id, { manager, mayHaveApplied: false }));
  }
}
