import { z } from "zod";
import { decodeRaft, encodeRaft, RAFT } from "../../consensus/wire.ts";
import { isDeeperThan, parseJson } from "../../lib/json.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { countSchema } from "../../state/schemas/ids.ts";
import type { MemberDelta, NodeMessage, AssignmentUpdate } from "../core/message.ts";
import { messageSchema } from "../../state/schemas/message.ts";

/**
 * Encodes and decodes messages between nodes. Each frame is one message. A Raft message has a fixed
 * binary layout, and any other message is JSON in UTF-8. The first byte of the frame says which of
 * the two follows. `decodeMessage` accepts only valid messages, so that the core can rely on their
 * types.
 */

const JSON_MESSAGE = 2;
/**
 * Frames of one byte, for an upgrade with all nodes stopped. A node that has not yet opened its old
 * data folder sends `poll`. A node that runs answers `working` if it knows that the cluster is at a
 * shared level, and otherwise `waiting`.
 */
export const UPGRADE_FRAMES = { poll: 3, waiting: 4, working: 5 } as const;
/** Unknown fields may reach the state, where deep ones would overflow each log holder's stack. */
const MAX_DEPTH = 64;
/** These come from full members, may be long, and go into no log. */
const OF_ANY_DEPTH: ReadonlySet<string> = new Set(["forwarded", "session-update"]);

const text = new TextEncoder();
const utf8 = new TextDecoder("utf-8", { fatal: true });

export function encodeMessage(message: NodeMessage): Uint8Array {
  if (message.kind === "raft") return encodeRaft(message.clusterId, message.disk, message.message);
  if (message.kind === "session-update" && message.members !== null)
    return encodeSet(message, message.members);
  return jsonFrame([text.encode(JSON.stringify(message))]);
}

/**
 * Caches the JSON of each member list. A manager sends the same list to many workers, and the list
 * makes up most of an update.
 */
const memberBytes = new WeakMap<MemberDelta, Uint8Array>();

function bytesOf(members: MemberDelta): Uint8Array {
  const known = memberBytes.get(members) ?? text.encode(JSON.stringify(members));
  memberBytes.set(members, known);
  return known;
}

function encodeSet(set: AssignmentUpdate, members: MemberDelta): Uint8Array {
  // JSON.stringify leaves out fields that are undefined.
  const rest = JSON.stringify({ ...set, members: undefined });
  const begin = text.encode(`${rest.slice(0, -1)},"members":`);
  return jsonFrame([begin, bytesOf(members), text.encode("}")]);
}

function jsonFrame(parts: readonly Uint8Array[]): Uint8Array {
  const frame = new Uint8Array(parts.reduce((sum, { length }) => sum + length, 1));
  frame[0] = JSON_MESSAGE;
  let at = 1;
  for (const part of parts) {
    frame.set(part, at);
    at += part.length;
  }
  return frame;
}

/** The message in a frame; null if the frame does not hold a valid message. Never throws. */
export function decodeMessage(frame: Uint8Array): NodeMessage | null {
  try {
    if (frame[0] === RAFT) return decodeRaft(frame);
    if (frame[0] !== JSON_MESSAGE) return null;
    const json = utf8.decode(frame.subarray(1));
    const parsed = parseJson(json);
    if (!isJsonMessage(parsed)) return null;
    return OF_ANY_DEPTH.has(parsed.kind) || !isDeeperThan(json, MAX_DEPTH) ? parsed : null;
  } catch {
    return null;
  }
}

const salvageSchema = z.discriminatedUnion("kind", [
  z.object({ kind: z.enum(["forward", "forwarded"]), id: countSchema }),
  z.object({
    kind: z.literal("session-update"),
    session: countSchema,
    seq: countSchema,
    full: z.boolean(),
    index: countSchema,
    featureLevel: countSchema.gt(FEATURE_LEVEL),
  }),
]);

/**
 * Returns what still counts of a frame that `decodeMessage` refuses: the id of a request or answer
 * for which somebody waits, or an update without rows whose feature level stops this node.
 */
export function salvageMessage(
  frame: Uint8Array,
): { readonly kind: "forward" | "forwarded"; readonly id: number } | AssignmentUpdate | null {
  try {
    if (frame[0] !== JSON_MESSAGE) return null;
    const rest = salvageSchema.parse(parseJson(utf8.decode(frame.subarray(1))));
    return rest.kind === "session-update" ? { ...rest, members: null, joinSecret: "" } : rest;
  } catch {
    return null;
  }
}

/**
 * Checks a message, but does not copy it as zod's `parse` would. The message must keep all its
 * fields in their order, because a command must have the same digest on every node.
 */
function isJsonMessage(value: unknown): value is NodeMessage {
  return messageSchema.safeParse(value).success;
}
