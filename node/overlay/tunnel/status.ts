import type { NodeId } from "../../../state/ids.ts";

/** The tunnel to one other node, as this node sees it. */
export interface PeerStatus {
  readonly node: NodeId;
  readonly name: string;
  /** The address and UDP port to which packets are sent. Null if none is known. */
  readonly endpoint: string | null;
  /** The node that passes the packets on. Null if the path is direct. */
  readonly via: NodeId | null;
  /** Null if there is no handshake on the direct path. */
  readonly handshakeAgeMs: number | null;
  readonly isSilent: boolean;
  readonly mtu: number;
}
