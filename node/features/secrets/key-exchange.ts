import { fault, faultOf, OrchError, orNull } from "../../../lib/errors.ts";
import { every } from "../../../runtime/pulse.ts";
import { decodeEnvelope } from "../../../state/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { NodeMessage } from "../../core/message.ts";
import type { Node } from "../../core/node.ts";
import { decodeKeys, encodeKeys, type SealingKey } from "./sealing-key.ts";

/** How often a node without the sealing key asks for it. */
const KEY_RETRY_MS = 250;
/** A node without the log never has a key, so it looks for as long as it runs. */
const FIRST_KEY_LOOK_MS = 200;
/** Between attempts to create the key, new log holders can learn that there is none. */
const CREATE_PAUSE_MS = 1_000;
/** The entry that switches to a new key is shorter, so longer ones need not be searched. */
const SWITCH_BYTES = 512;

type RaftMessage = Extract<NodeMessage, { kind: "raft" }>;

export interface ExchangeParts {
  readonly key: SealingKey;
  readonly node: Pick<Node, "authority" | "isWorker" | "memberList" | "replica">;
  /** Asks another log holder for its `answer`. Throws OrchError. */
  readonly ask: (holder: NodeId) => Promise<Uint8Array>;
  readonly log: (line: string) => void;
}

/**
 * Gets the sealing keys from other log holders. A node must have a key before it has a log that
 * needs this key. Otherwise it could end up with the only copy of the secrets and no key for them.
 */
export class KeyExchange {
  readonly #parts: ExchangeParts;
  #asksForKey = false;
  /** Whether other log holders have said that they do not have the key either. */
  #isKeyLost = false;
  #isCreatingKey = false;
  #holdsBack = false;
  /** The newest message that came while another one was held back. */
  #next: (() => void) | null = null;
  #problem: string | null = null;

  constructor(parts: ExchangeParts) {
    this.#parts = parts;
  }

  /** Why this node could not store the last key that it needed. Null if it could. */
  get problem(): string | null {
    return this.#problem;
  }

  /**
   * Calls `deliver` if this node may handle a Raft message from `from`: at once, or when it has
   * fetched the sender's keys. Otherwise the message is lost, and Raft sends it again.
   */
  admit(from: NodeId, message: RaftMessage, deliver: () => void): void {
    const { key, node } = this.#parts;
    const { id, former } = node.replica.state.keys.sealing;
    const lacksKey =
      key.all.length === 0 ||
      (id !== null && key.find(id) === undefined) ||
      (former !== null && key.find(former.id) === undefined);
    const bringsKey = this.#mayNeedNewKey(message);
    if (!lacksKey && !bringsKey) return deliver();
    // A promoted worker must first learn of its role, or it would delete the key again.
    if (node.isWorker) return;
    // The core will refuse this message anyway. Do not ask its sender, who must not choose the key.
    if (!node.authority.allows(from, message)) return deliver();
    if (bringsKey) return this.#holdBack(from, deliver);
    if (!this.#asksForKey) void this.#askForKey(from);
    if (key.all.length > 0 || this.#isKeyLost || node.replica.holdsLog) deliver();
  }

  /** A snapshot may hide any number of switches. */
  #mayNeedNewKey({ message }: RaftMessage): boolean {
    if (message.kind !== "append") return message.kind === "snapshot";
    return message.entries.some(({ kind, data }) => {
      if (kind !== "normal" || data.length > SWITCH_BYTES) return false;
      const bytes = Buffer.from(data.buffer, data.byteOffset, data.length);
      if (!bytes.includes('"formerId"')) return false;
      // The sender is not checked yet, so these may be any bytes.
      const command = orNull(() => decodeEnvelope(data).command);
      return command?.kind === "sealing-step" && this.#parts.key.find(command.id) === undefined;
    });
  }

  /**
   * The sender has every key that its log still needs. If it lacks the one of this message, that
   * key was replaced since, or is lost, and waiting would not help.
   */
  #holdBack(from: NodeId, deliver: () => void): void {
    // An answer that is on its way may be older than this message.
    if (this.#holdsBack) return void (this.#next = () => this.#holdBack(from, deliver));
    this.#holdsBack = true;
    void this.#fetch(from).then((outcome) => {
      const next = this.#next;
      [this.#holdsBack, this.#next] = [false, null];
      if (outcome !== "failed") deliver();
      next?.();
    });
  }

  async #askForKey(from: NodeId): Promise<void> {
    this.#asksForKey = true;
    const outcome = await this.#fetch(from);
    const hasSecrets = this.#parts.node.replica.state.secrets.size > 0;
    if (outcome === "none" && !this.#isKeyLost && hasSecrets) this.#parts.log(noKey().message);
    if (outcome !== "failed") this.#isKeyLost = outcome === "none";
    setTimeout(() => (this.#asksForKey = false), KEY_RETRY_MS).unref();
  }

  async #fetch(from: NodeId): Promise<"stored" | "none" | "failed"> {
    const answer = await this.#parts.ask(from).catch(faultOf);
    if (!(answer instanceof Uint8Array)) return answer.code === "key-missing" ? "none" : "failed";
    const keys = decodeKeys(answer);
    if (keys === null) return "failed";
    try {
      await this.#parts.key.add(keys);
      this.#problem = null;
      return "stored";
    } catch (error) {
      const problem = `Cannot store the sealing key: ${faultOf(error).message}`;
      if (this.#problem === null) this.#parts.log(problem);
      this.#problem = problem;
      return "failed";
    }
  }

  /** The answer to a log holder that asks for the keys. Throws OrchError. */
  answer(): Uint8Array {
    const { all } = this.#parts.key;
    const { raft, state } = this.#parts.node.replica;
    // A key arrives before its entries, and these may say that the asking node was removed.
    if (raft.role !== "leader" && all.some((key) => key.generation > state.keys.sealing.wanted))
      throw new OrchError(fault("unreachable", "This node has not caught up with the log", ""));
    if (all.length > 0) return encodeKeys(all);
    // The node that asks may be the next manager, which would create a second key.
    if (this.#isCreatingKey)
      throw new OrchError(fault("unreachable", "This node is creating the sealing key", ""));
    throw noKey();
  }

  /**
   * A cluster that was migrated from data format 1 has no key, so its manager creates one. Returns
   * a function that ends the wait for that.
   */
  awaitFirstKey(): () => void {
    const { key, log } = this.#parts;
    let isBusy = false;
    const stop = every(FIRST_KEY_LOOK_MS, () => {
      if (key.all.length > 0) stop();
      if (isBusy || !this.#mayCreateKey) return;
      isBusy = true;
      this.#isCreatingKey = true;
      void this.#createKey()
        .catch((error: unknown) => log(`Cannot store the key: ${faultOf(error).message}`))
        .finally(() => {
          this.#isCreatingKey = false;
          setTimeout(() => (isBusy = false), CREATE_PAUSE_MS).unref();
        });
    });
    return stop;
  }

  /** A cluster from data format 1 has no sealing key, so its manager creates one. */
  get #mayCreateKey(): boolean {
    const { key, node } = this.#parts;
    const { isManager, state } = node.replica;
    const hasNone = key.all.length === 0 && state.keys.sealing.id === null;
    return hasNone && isManager && state.secrets.size === 0;
  }

  /** All other log holders must say that they have no key, so that there are never two. */
  async #createKey(): Promise<void> {
    for (const holder of this.#parts.node.memberList.others("holders"))
      if ((await this.#fetch(holder)) !== "none") return;
    if (this.#mayCreateKey) await this.#parts.key.create();
  }
}

export function noKey(): OrchError {
  const message = "No log holder has the key that opens the secrets of this cluster";
  const hint =
    "A cluster without secrets creates one when all log holders are up. Otherwise copy the file sealing.key from a copy of a voter's data folder, and restart that voter. If there is none, see docs/guides/recovery.md.";
  return new OrchError(fault("key-missing", message, hint));
}
