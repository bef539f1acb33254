import { type Fault, fault } from "../../lib/errors.ts";
import type { NodeId } from "../../state/ids.ts";
import { withoutNewer } from "../../state/schemas/levels.ts";
import type { NodeMessage } from "../core/message.ts";
import { LIMITS } from "./libp2p/network-limits.ts";
import { messageSchema } from "../../state/schemas/message.ts";
import { decodeMessage, encodeMessage, salvageMessage } from "./wire.ts";

interface MessengerParts {
  readonly send: (to: NodeId, frame: Uint8Array) => void;
  /** The cluster's feature level, as far as this node knows it. */
  readonly featureLevel: () => number;
  /** How this node appears in a refusal, such as `Node alpha (orch 0.2.0)`. */
  readonly self: string;
  readonly log: (line: string) => void;
}

/** Beyond this many lines, all are forgotten, so each may appear once more. */
const NOTES_KEPT = 1_000;

/** Turns messages into frames and back, and tells the people who wait when that is not possible. */
export class Messenger {
  readonly #parts: MessengerParts;
  readonly #noted: Set<string> = new Set();

  constructor(parts: MessengerParts) {
    this.#parts = parts;
  }

  /** Every message to another node passes here, and loses the fields that are too new for it. */
  send(to: NodeId, wanted: NodeMessage): void {
    // Users' requests must not lose a field, so level-gate.ts refuses them earlier.
    const message =
      wanted.kind === "raft" || wanted.kind === "forward"
        ? wanted
        : withoutNewer<NodeMessage>(messageSchema, wanted, this.#parts.featureLevel());
    if (message === null)
      return this.#noteOnce(`A ${wanted.kind} message waits for \`orch cluster finalize\``);
    const frame = encodeMessage(message);
    if (frame.length <= LIMITS.maxFrameBytes) return this.#parts.send(to, frame);
    const size = `${frame.length} bytes`;
    this.#parts.log(`A ${message.kind} message of ${size} for ${to} is too long to send`);
    if (message.kind !== "forwarded") return;
    const hint =
      "Ask for one job or one node, or leave out --all. Or ask the manager directly with --host.";
    const text = `The answer has ${size}, which is too long for one message`;
    this.#parts.send(to, encodeMessage(refusal(message.id, fault("too-large", text, hint))));
  }

  /** The message in a frame. Null if it is unreadable, and this node has nothing to do about it. */
  read(from: NodeId, frame: Uint8Array): NodeMessage | null {
    const message = decodeMessage(frame);
    if (message !== null) return message;
    this.#noteOnce(`Node ${from} sends messages that this version of orch cannot read`);
    const rest = salvageMessage(frame);
    if (rest === null || rest.kind === "session-update") return rest;
    const hint = "Install the same version of orch on all nodes. `orch cluster status` shows them.";
    const { self } = this.#parts;
    if (rest.kind === "forwarded") {
      const text = `${self} cannot read the manager's answer, so a write may have been done`;
      return refusal(rest.id, fault("too-old", text, hint));
    }
    const text = `${self} cannot read the request, so nothing was changed`;
    this.#parts.send(from, encodeMessage(refusal(rest.id, fault("too-old", text, hint))));
    return null;
  }

  #noteOnce(line: string): void {
    if (this.#noted.has(line)) return;
    if (this.#noted.size >= NOTES_KEPT) this.#noted.clear();
    this.#noted.add(line);
    this.#parts.log(line);
  }
}

function refusal(id: number, reason: Fault): NodeMessage {
  const response = { kind: "refused", fault: reason } as const;
  return { kind: "forwarded", id, outcome: { kind: "answered", response } };
}
