import { pause } from "../../../io/waits.ts";
import { present } from "../../../lib/assert.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { MirrorPeer } from "../../../runtime/mirror/link.ts";
import type { MirrorOrder } from "../../../state/data/mirror-orders.ts";
import type { ProgramSockets } from "../../network/libp2p/bulk/program-sockets.ts";
import type { Asker } from "../../network/peers/request.ts";
import type { MirrorAnswer, MirrorAsked } from "./request.ts";

/** A call may have to flush or allocate gigabytes. */
const CALL_MS = 120_000;
const AGAIN_MS = 100;

export interface PeerParts {
  readonly ask: Asker<MirrorAsked, MirrorAnswer>;
  readonly programSockets: ProgramSockets;
}

/** The mirror that an owner's order names. */
export function peerOf(
  { ask, programSockets }: PeerParts,
  { operation: set, epoch, mirror, peer }: MirrorOrder,
  signal: AbortSignal,
): MirrorPeer {
  const node = { id: present(mirror, "the order has a mirror").node, name: peer.name };
  const send = async (call: MirrorAsked["call"]): Promise<MirrorAnswer> => {
    for (;;) {
      const limit = AbortSignal.any([signal, AbortSignal.timeout(CALL_MS)]);
      const answer = await ask.one(node, { kind: "mirror", set, epoch, call }, limit);
      if (answer.isEarly === undefined) return answer;
      await pause(AGAIN_MS, signal);
    }
  };
  const lacking = (): never => {
    throw new OrchError(fault("invalid", `Node ${node.name} gave an incomplete answer`, ""));
  };
  return {
    begin: async (asked) => (await send({ kind: "begin", ...asked })).offer ?? lacking(),
    connect: async (stream, take) => {
      const ticket = (await send({ kind: "connect", stream })).ticket ?? lacking();
      await programSockets.dialSocket({ ...peer, id: node.id }, ticket, take, signal);
    },
    checkpoint: async (checkpoint) => {
      await send({ kind: "checkpoint", checkpoint });
    },
    reserve: async (bytes) => {
      await send({ kind: "reserve", bytes });
    },
  };
}
