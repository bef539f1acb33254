import { z } from "zod";
import { nodeSchema } from "../../../contract/nodes.ts";
import type { ReceiverTestView } from "../../../contract/receivers.ts";
import { newsOf } from "../../../conditions/notifications.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { parseJson } from "../../../lib/json.ts";
import { listInWords } from "../../../lib/words.ts";
import { RECEIVER_PREFIX } from "../../../state/names.ts";
import type { Notification } from "../../../state/receivers.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Asker } from "../../network/peers/request.ts";
import type { Vault } from "../secrets/vault.ts";
import { type Address, addressSchema } from "./address.ts";
import type { Failure } from "./send.ts";

const LONGEST_TEST_MS = 20_000;
/** The share of a request's time for the receiver. The rest is for the answers and a write. */
const TEST_SHARE = { receiver: 0.7, nodes: 0.8 } as const;

/** Asks a log holder to send a test message, or only to connect. The answer is the failure. */
export const RECEIVER_TEST = {
  schema: z.object({
    kind: z.literal("receiver-test"),
    /** The name of a receiver, or an address that is not stored yet. */
    receiver: z.union([z.string(), addressSchema]),
    sends: z.boolean(),
    limitMs: z.int().min(1).max(LONGEST_TEST_MS),
  }),
  answer: z.object({ reason: z.string().nullable() }),
} as const;
type Test = z.infer<typeof RECEIVER_TEST.schema>;

/** That of a test or a heartbeat. */
export function emptyNotification({ dateMs, replica }: LocalNode["node"]): Notification {
  const id = `${replica.state.clusterId}-test-${crypto.randomUUID().slice(0, 8)}`;
  return { ...newsOf([], [], 0), id, dateMs };
}

/** Opens the addresses of receivers, and sends to them from this node. */
export class Courier {
  readonly #local: Pick<LocalNode, "node">;
  readonly #vault: Pick<Vault, "open">;
  readonly #ask: Asker<Test, { reason: string | null }>;

  constructor(peers: Peers, local: Pick<LocalNode, "node">, vault: Pick<Vault, "open">) {
    this.#local = local;
    this.#vault = vault;
    this.#ask = peers.question(RECEIVER_TEST, async ({ receiver, sends, limitMs }) => {
      const failure = sends
        ? await this.send(receiver, emptyNotification(local.node), limitMs)
        : await (await import("./send.ts")).reach(this.#addressOf(receiver), limitMs);
      return { reason: failure && failure.reason + (failure.detail ? ` (${failure.detail})` : "") };
    });
  }

  /** It rises whenever the receiver is added again. */
  versionOf(name: string): number {
    return this.#local.node.replica.state.secrets.get(RECEIVER_PREFIX + name)?.version ?? 0;
  }

  /** Throws OrchError if this node cannot read the address. */
  async send(
    receiver: string | Address,
    notification: Notification,
    limitMs: number,
  ): Promise<Failure | null> {
    const { clusterId: cluster, name: sender } = this.#local.node.local();
    const { send } = await import("./send.ts");
    return send(this.#addressOf(receiver), { ...notification, cluster, sender }, limitMs);
  }

  /**
   * The manager sends a test message. The other log holders connect, because each of them may be
   * the next sender. `nodes` is the list of nodes. Throws OrchError, `invalid` if the test fails.
   */
  async test(
    receiver: string | Address,
    nodes: unknown,
    leftMs: number,
  ): Promise<ReceiverTestView> {
    const holders = z
      .array(nodeSchema)
      .parse(nodes)
      .filter((node) => node.holdsLog);
    const [manager, others] = [holders.find((n) => n.manager), holders.filter((n) => !n.manager)];
    if (manager === undefined) throw new OrchError(fault("no-manager", "There is no manager", ""));
    const limitMs = Math.min(Math.ceil(leftMs * TEST_SHARE.receiver), LONGEST_TEST_MS);
    const waitMs = Math.ceil((limitMs * TEST_SHARE.nodes) / TEST_SHARE.receiver);
    const given = typeof receiver === "string" ? receiver : { ...receiver, to: [...receiver.to] };
    const asked = { kind: "receiver-test", receiver: given, limitMs } as const;
    const up = others.filter(({ status }) => status !== "down");
    const [sent, reached] = await Promise.all([
      this.#ask.one(manager, { ...asked, sends: true }, AbortSignal.timeout(waitMs)),
      this.#ask.all(up, { ...asked, sends: false }, waitMs),
    ]);
    if (sent.reason !== null)
      throw failed(
        `The receiver has not accepted the test message from ${manager.name}: ${sent.reason}`,
        "Check the address, and that the nodes may connect to it.",
      );
    const cutOff = up.filter(({ id }) => reached.get(id)?.reason);
    if (cutOff[0] !== undefined)
      throw failed(
        `${listInWords(cutOff.map(({ name }) => name))} cannot reach the receiver: ${reached.get(cutOff[0].id)?.reason}`,
        `It got the test message from ${manager.name}, but any log holder may be the next manager. Use an address that all of them reach.`,
      );
    const unasked = others.flatMap(({ id, name }) => (reached.has(id) ? [] : name));
    return { sender: manager.name, unasked };
  }

  #addressOf(receiver: string | Address): Address {
    if (typeof receiver !== "string") return receiver;
    const secret = this.#local.node.replica.state.secrets.get(RECEIVER_PREFIX + receiver);
    if (secret === undefined) {
      const message = `There is no receiver "${receiver}"`;
      throw new OrchError(fault("not-found", message, "`orch notify ls` shows all receivers."));
    }
    const content = Buffer.from(this.#vault.open(secret.name, secret.data)).toString();
    return addressSchema.parse(parseJson(content));
  }
}

function failed(message: string, hint: string): OrchError {
  return new OrchError(fault("invalid", message, hint));
}
