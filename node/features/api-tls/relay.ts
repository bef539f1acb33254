import { type Duplex, duplexPair, Readable } from "node:stream";
import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Network } from "../../core/ports/network.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Call, OpenPeerChannel } from "../../network/peers/request.ts";

/** A channel with the bytes of one TLS connection to the API. */
export const API_CHANNEL = {
  schema: z.object({ kind: z.literal("api-channel"), node: z.string().nullable() }),
} as const;

/** A channel reads its input only after a first message. */
const OPENED = Uint8Array.of(0);
const MAX_TRIES = 3;

type Bytes = AsyncIterable<Uint8Array>;
/** Resolves to a function that begins to use the connection. Throws OrchError. */
type Accept = (wire: Duplex, from: NodeId) => Promise<() => void>;

/** Carries the TLS connections of a worker's users to a full member, unread. */
export class ApiRelay {
  readonly #local: Pick<LocalNode, "node">;
  readonly #network: Pick<Network, "isConnected">;
  readonly #open: OpenPeerChannel<z.infer<typeof API_CHANNEL.schema>>;
  #accept: Accept | null = null;

  constructor(peers: Peers, local: Pick<LocalNode, "node">, network: Pick<Network, "isConnected">) {
    this.#local = local;
    this.#network = network;
    this.#open = peers.channel(API_CHANNEL.schema, (_, input, call) => this.#answer(input, call));
  }

  /** Names the server for the channels that other nodes open. */
  serve(accept: Accept): void {
    this.#accept = accept;
  }

  /** Sends `input` to a full member, and returns what that sends back. Throws OrchError. */
  async open(input: Bytes, signal: AbortSignal): Promise<Bytes> {
    const { memberList, manager } = this.#local.node;
    const connected = memberList.others("full").filter((id) => this.#network.isConnected(id));
    // The manager is the one node that is known to be in touch with the cluster.
    const nodes = connected.toSorted((a, b) => Number(b === manager) - Number(a === manager));
    let failure: unknown = unreachable("This worker has no connection to a full member");
    for (const node of nodes.slice(0, MAX_TRIES)) {
      const channel = this.#open({ kind: "api-channel", node }, "The API", input, signal);
      const messages = channel[Symbol.asyncIterator]();
      try {
        await messages.next();
        return { [Symbol.asyncIterator]: () => messages };
      } catch (error) {
        failure = error;
      }
    }
    throw failure;
  }

  async *#answer(input: Bytes, { from, signal }: Call): Bytes {
    if (this.#accept === null) throw unreachable("The node is still starting");
    const [near, wire] = duplexPair();
    const end = (): void => void (near.destroy(), wire.destroy());
    for (const side of [near, wire]) side.on("error", end);
    // What the server has written before it closed must still reach the client.
    wire.once("close", () => near.push(null));
    signal.addEventListener("abort", end, { once: true });
    try {
      const begin = await this.#accept(wire, from);
      yield OPENED;
      Readable.from(input, { objectMode: false }).on("error", end).pipe(near);
      begin();
      yield* near;
    } finally {
      signal.removeEventListener("abort", end);
      end();
    }
  }
}

function unreachable(message: string): OrchError {
  return new OrchError(fault("unreachable", message, "Try again."));
}
