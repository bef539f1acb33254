/**
 * The libp2p protocols, and the frame types of each. A non-member may open only JOIN streams. A
 * lost node may open a MEMBERS stream to a node that it does not know.
 */
export const RPC_PROTOCOL = "/orch/rpc/1";
export const BULK_PROTOCOL = "/orch/bulk/1";
export const CHANNEL_PROTOCOL = "/orch/channel/1";
export const BULK_TLS_PROTOCOL = "/orch/bulk-tls/1";
export const JOIN_PROTOCOL = "/orch/join/1";
export const MEMBERS_PROTOCOL = "/orch/members/1";
export const METRICS_TOPIC = "orch/metrics/1";

export const GOSSIP_PROTOCOLS = ["/meshsub/1.2.0", "/meshsub/1.1.0", "/meshsub/1.0.0"] as const;

/** The frames of a peer stream. `ask` asks for a keepalive, and `copy` tells a copy to end. */
export const RPC_FRAME = {
  hello: 1,
  accept: 2,
  data: 3,
  keepalive: 4,
  want: 5,
  ask: 6,
  copy: 7,
} as const;
/**
 * A bulk stream: the client's request, then the server's chunks and one end or fault. On a channel,
 * the client also sends inputs, after the first chunk. A bulk connection has three more frames:
 * its `ticket`, `channel` as the request of a channel, and `credit` for bytes that were read.
 */
export const BULK_FRAME = {
  request: 1,
  chunk: 2,
  end: 3,
  fault: 4,
  input: 5,
  ticket: 6,
  channel: 7,
  credit: 8,
} as const;
/** A join: the joining node's description of itself, then the answer or a fault. */
export const JOIN_FRAME = { hello: 1, answer: 2, fault: 3 } as const;
/** A query for the member list, and the answer. */
export const MEMBERS_FRAME = { question: 1, answer: 2 } as const;
