import { z } from "zod";
import type { NodeId } from "../../../state/ids.ts";

/* How a feature defines a request between nodes. `Peers` serves and sends it. */

/** A request that is answered with plain bytes. */
export interface BytesRequest<Asked> {
  /**
   * An object with a literal `kind`, or a union of such. Give each kind a rule in
   * node/core/access/peer-requests.ts, and list the request in test/releases/shapes.ts.
   */
  readonly schema: z.ZodType<Asked>;
}

/** A request that is answered with any number of JSON values. */
export interface StreamRequest<Asked, Answer> extends BytesRequest<Asked> {
  readonly answer: z.ZodType<Answer>;
  /**
   * Null if the request only goes to a connected peer. Otherwise a log holder may pass it on, and
   * this names in errors what the other node has.
   */
  readonly relayed: ((asked: Asked) => string) | null;
}

/** A request that any node answers with one JSON value. A log holder may always pass it on. */
export interface Question<Asked, Answer> extends BytesRequest<Asked> {
  readonly answer: z.ZodType<Answer>;
}

/** What a handler knows about a request. */
export interface Call {
  /** The node that asks, even if another node has passed the request on. */
  readonly from: NodeId;
  /** Aborts when the caller has gone, or has lost the right to ask. */
  readonly signal: AbortSignal;
}

/** Sends a request to another node, and yields its answer. Throws OrchError. */
export type Read<Asked, Piece> = (
  node: NodeId,
  asked: Asked,
  signal: AbortSignal,
) => AsyncIterable<Piece>;

/** Opens a channel to `asked.node`, and yields its messages. `what` is as in `PeerPaths.read`. */
export type OpenPeerChannel<Asked> = (
  asked: Asked & { node: NodeId },
  what: string,
  input: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
) => AsyncIterable<Uint8Array>;

export type NamedNode = Readonly<Record<"id" | "name", string>>;
export const namedNodesSchema = z.array(z.object({ id: z.string(), name: z.string() }));

/** Puts a question to any node, this one included. */
export interface Asker<Asked, Answer> {
  /** Throws OrchError `unreachable` if `signal` aborts before the answer. */
  one(node: NamedNode, asked: Asked, signal: AbortSignal): Promise<Answer>;
  /** Returns the valid answers that arrive in time, by the id of the node. Never throws. */
  all(
    nodes: readonly NamedNode[],
    asked: Asked,
    limitMs: number,
  ): Promise<ReadonlyMap<string, Answer>>;
}

export function kindsOf(schema: z.core.$ZodType): readonly string[] {
  if (schema instanceof z.ZodUnion) return schema.options.flatMap(kindsOf);
  if (schema instanceof z.ZodObject) return kindsOf(schema.shape["kind"]);
  return schema instanceof z.ZodLiteral ? [String(schema.value)] : [];
}
