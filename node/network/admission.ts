import { randomUUID } from "node:crypto";
import { z } from "zod";
import { fault, OrchError, orNull } from "../../lib/errors.ts";
import { parseJson } from "../../lib/json.ts";
import { nodeId, type NodeId } from "../../state/ids.ts";
import type { NodeFacts } from "../../state/nodes/node-record.ts";
import { OLDEST_SHARED_LEVEL } from "../../state/feature-level.ts";
import { withoutNewer } from "../../state/schemas/levels.ts";
import { MAX_ADDRESSES, nodeFactsSchema } from "../../state/schemas/nodes/node.ts";
import type { Node } from "../core/node.ts";
import type { JoinAddress, Identity } from "../core/ports/disk.ts";
import type { Request, Response } from "../core/request.ts";
import { guessesFrom } from "./address-book.ts";
import { memberKeyOf } from "./cluster-id.ts";

/** The messages of a join, which the two ends exchange after both have proved the join secret. */

const Hello = z.object({ facts: nodeFactsSchema, attempt: z.uuid() });

const Welcome = z.object({
  clusterId: z.string().min(1),
  raftId: z.int().min(1),
  peers: z.array(
    z.object({ id: z.string().min(1), raftId: z.int().min(1), addresses: z.array(z.string()) }),
  ),
});
const Admission = z.union([
  Welcome.extend({ memberKey: z.string().min(1) }),
  Welcome.extend({ memberSecret: z.string().min(1) }),
]);

/** The manager's answer when it has admitted a node. */
const Admitted = z.object({
  clusterId: z.string(),
  raftId: z.int(),
  isWorker: z.boolean().optional(),
});

const text = new TextEncoder();
const utf8 = new TextDecoder();

export function encodeHello(facts: NodeFacts): Uint8Array {
  // The cluster's feature level is not known yet. The first session brings the other facts.
  const basic = withoutNewer<NodeFacts>(nodeFactsSchema, facts, OLDEST_SHARED_LEVEL);
  return text.encode(JSON.stringify({ facts: basic, attempt: randomUUID() }));
}

/** How long the joining node waits for the manager to admit it. */
const ADMIT_MS = 20_000;

/** A node that has proved the join secret and wants to be a member. */
export interface Joiner {
  readonly joiner: NodeId;
  readonly hello: Uint8Array;
  readonly joinSecret: Uint8Array;
  /** The multiaddr from which the node has connected. */
  readonly source?: string;
  /** Follows from the token that the node has proved. */
  readonly role: "member" | "worker";
}

/**
 * Runs on a member. Asks the manager to admit the joining node. Returns the answer for that node,
 * which contains the addresses of the log holders. Throws OrchError.
 */
export async function admit(
  { joiner, hello, joinSecret, source = "", role }: Joiner,
  node: Node,
  request: (request: Request, timeoutMs: number) => Promise<Response>,
): Promise<Uint8Array> {
  const parsed = Hello.safeParse(jsonOf(hello));
  if (!parsed.success) {
    // The message names only the first two parts of the field's path. Further parts, such as the
    // name of a label, are text from the joining node.
    const field = parsed.error.issues[0]?.path.slice(0, 2).join(".") ?? "";
    const message = `This cluster does not accept the joining node's description of itself${field === "" ? "" : `, in ${field}`}`;
    throw new OrchError(
      fault("invalid", message, "Install the same version of orch on all nodes.", { field }),
    );
  }
  const { facts: said, attempt } = parsed.data;
  // The node may be unable to dial the manager. With these guesses the manager can dial the node.
  // The node's first session replaces them.
  const guessed = guessesFrom(source, said.addresses);
  const addresses = [...said.addresses, ...guessed];
  const facts = { ...said, addresses: addresses.slice(0, MAX_ADDRESSES) };
  const proved = Buffer.from(joinSecret).toString("base64url");
  const plain = { kind: "node-admit", node: joiner, facts, joinSecret: proved } as const;
  const command = { ...plain, guessed, ...(role === "worker" && { role }) };
  const response = await request({ kind: "write", key: `join-${attempt}`, command }, ADMIT_MS);
  if (response.kind === "refused") throw new OrchError(response.fault);
  const members = node.memberList.members.filter(({ id }) => id !== joiner);
  const holders = members.filter(({ holdsLog }) => holdsLog);
  const peers = holders.map((peer) => ({
    id: peer.id,
    raftId: peer.raftId,
    addresses: peer.addresses,
  }));
  // A worker stays one, even if it joins again with the token for full members.
  const { clusterId, raftId, isWorker = role === "worker" } = Admitted.parse(response.body);
  const { memberSecret } = node.memberList.secrets;
  const key = isWorker ? { memberKey: memberKeyOf(memberSecret) } : { memberSecret };
  return text.encode(JSON.stringify({ clusterId, raftId, peers, ...key }));
}

/**
 * Runs on the joining node. Reads the answer and returns the node's new identity. `joinAddress` is
 * the address at which the answering node was found; null if it should not be stored. Throws
 * OrchError if the answer cannot be read.
 */
export function identityFrom(
  node: NodeId,
  answer: Uint8Array,
  secret: Uint8Array,
  joinAddress: JoinAddress | null,
): Identity {
  const parsed = Admission.safeParse(jsonOf(answer));
  if (!parsed.success) {
    throw new OrchError(
      fault(
        "invalid",
        "The cluster runs another version of orch",
        "Install the same version of orch on all nodes.",
      ),
    );
  }
  const { clusterId, raftId, peers, ...key } = parsed.data;
  const secrets =
    "memberKey" in key
      ? { joinSecret: "", memberSecret: "", ...key }
      : { joinSecret: Buffer.from(secret).toString("base64url"), ...key };
  return {
    clusterId,
    node,
    raftId,
    peers: peers.map((peer) => ({ ...peer, id: nodeId(peer.id) })),
    ...secrets,
    ...(joinAddress === null ? {} : { joinAddress }),
  };
}

function jsonOf(bytes: Uint8Array): unknown {
  return orNull(() => parseJson(utf8.decode(bytes)));
}
