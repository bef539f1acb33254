import { z } from "zod";
import { Repeated } from "../../../io/repeated.ts";
import { pollUntil } from "../../../io/waits.ts";
import { faultOf, orNull } from "../../../lib/errors.ts";
import { open, seal } from "../../../runtime/local/sealing.ts";
import { onPulse } from "../../../runtime/pulse.ts";
import type { CommandOf } from "../../../state/command.ts";
import {
  isKeyInUse,
  keyIdOf,
  nextSealingTask,
  oldestGeneration,
  type SealedValue,
} from "../../../state/keys.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import { countSchema } from "../../../state/schemas/ids.ts";
import type { Node } from "../../core/node.ts";
import type { Inbox } from "../../local-node.ts";
import { oldLogWithKey } from "../../storage/old-logs.ts";
import type { AdminToken } from "./admin-token.ts";
import { type KeyExchange, noKey } from "./key-exchange.ts";
import { type Key, newKey, type SealingKey } from "./sealing-key.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { NamedNode } from "../../network/peers/request.ts";

const LOOK_MS = 1_000;
/** A step that has not changed the state after this long is proposed again. */
const STEP_MS = { limit: 2_000, look: 10 } as const;

const heldSchema = z.object({
  /** The node has no key of a lower generation, and knows that none is needed. */
  generation: countSchema,
  /** Why the node does not get further. */
  problem: z.string().nullable(),
});
export interface HeldKey extends DataOf<typeof heldSchema> {}

/** Asks a node how far it is with replacing a key. */
export const HELD_KEY = {
  schema: z.object({ kind: z.literal("held-key"), key: z.enum(["sealing", "admin-token"]) }),
  answer: heldSchema,
} as const;
export type KeyName = DataOf<typeof HELD_KEY.schema>["key"];

/** Returns the answers that arrive in time, by the id of the node. */
export type HeldKeys = (
  nodes: readonly NamedNode[],
  key: KeyName,
  limitMs: number,
) => Promise<ReadonlyMap<string, HeldKey>>;

export function heldKeys(peers: Peers, own: Pick<KeyRotation, "held">): HeldKeys {
  const asker = peers.question(HELD_KEY, async ({ key }) => own.held(key));
  return (nodes, key, limitMs) => asker.all(nodes, { kind: "held-key", key }, limitMs);
}

export interface RotationParts {
  readonly loop: Inbox & {
    readonly node: Pick<Node, "holdsLog" | "isManager" | "isWorker" | "keyOrders" | "replica">;
  };
  readonly dataDir: { readonly path: string };
  readonly sealingKey: SealingKey;
  readonly adminToken: Pick<AdminToken, "follow" | "generation">;
  readonly vault: { readonly exchange: Pick<KeyExchange, "awaitFirstKey" | "problem"> };
  readonly log: (line: string) => void;
}

/**
 * Carries out this node's part when keys are replaced (decision 0123). The manager makes the new
 * sealing key and seals all values again. Every node deletes old keys and replaces its admin token.
 */
export class KeyRotation {
  readonly #parts: RotationParts;
  readonly #looks = new Repeated(() => this.#look(), onPulse);
  readonly #problems = new Map<KeyName, string>();
  /** The key that this process has made for the next switch. */
  #made: Key | null = null;

  constructor(parts: RotationParts) {
    this.#parts = parts;
  }

  /** Returns a function that ends the work. */
  start(): () => void {
    void this.#looks.now();
    const stopWaiting = this.#parts.vault.exchange.awaitFirstKey();
    return () => {
      stopWaiting();
      this.#looks.stop();
    };
  }

  held(key: KeyName): HeldKey {
    const { adminToken, dataDir, sealingKey, vault } = this.#parts;
    // Somebody waits.
    this.#looks.runWithin(0);
    const problem = this.#problems.get(key) ?? null;
    if (key === "admin-token") return { generation: adminToken.generation, problem };
    // An old log is its owner's to delete.
    const aside = oldLogWithKey(dataDir.path);
    if (aside !== undefined)
      return { generation: 0, problem: `${aside} has an old log and its key. Delete that folder` };
    const generation = Math.min(this.#oldestNeeded, ...sealingKey.all.map((k) => k.generation));
    return { generation, problem: problem ?? vault.exchange.problem };
  }

  async #look(): Promise<number> {
    const { adminToken, loop } = this.#parts;
    const orders = loop.node.keyOrders;
    if (orders !== null) await this.#attempt("admin-token", () => adminToken.follow(orders));
    let hasMore = false;
    await this.#attempt("sealing", async () => {
      await this.#deleteOldKeys();
      hasMore = await this.#lead();
    });
    return hasMore ? 0 : LOOK_MS;
  }

  async #attempt(key: KeyName, work: () => Promise<void>): Promise<void> {
    try {
      await work();
      this.#problems.delete(key);
    } catch (error) {
      const { message } = faultOf(error);
      const what = key === "sealing" ? "sealing key" : "admin token";
      if (!this.#problems.has(key)) this.#parts.log(`Cannot replace the ${what}: ${message}`);
      this.#problems.set(key, message);
    }
  }

  get #oldestNeeded(): number {
    const { holdsLog, keyOrders, replica } = this.#parts.loop.node;
    return holdsLog ? oldestGeneration(replica.state.keys.sealing) : (keyOrders?.sealing ?? 0);
  }

  async #deleteOldKeys(): Promise<void> {
    const { sealingKey, loop } = this.#parts;
    const { holdsLog, isWorker, replica } = loop.node;
    if (isWorker) return sealingKey.forget();
    const oldest = this.#oldestNeeded;
    if (!holdsLog) return sealingKey.forget(({ generation }) => generation < oldest);
    const { keys, purgedIndex, secrets } = replica.state;
    const { id, former } = keys.sealing;
    // After a restart, the node begins with its snapshot, which must not need an old key.
    if (id === null || former !== null || (replica.raft.snapshot?.index ?? 0) < purgedIndex) return;
    // Without the present key, the others may be all that a recovery has left.
    if (sealingKey.find(id) === undefined) return;
    // A manager that has failed may have left an unused key of the present generation.
    const old = sealingKey.all.filter((key) => key.generation <= oldest && key.id !== id);
    const unused = old.filter((key) => !isKeyInUse(secrets, key.id));
    await sealingKey.forget((key) => unused.includes(key));
  }

  /** Proposes the next step if this node manages, and waits for it. Returns whether it did. */
  async #lead(): Promise<boolean> {
    const { loop } = this.#parts;
    const { node } = loop;
    const command = node.isManager ? await this.#nextStep() : null;
    if (command === null) return false;
    const before = node.replica.state.keys;
    const [first] = command.step.kind === "reseal" ? command.step.values : [];
    const row = (): unknown => first && node.replica.state.secrets.get(first.key);
    const oldRow = row();
    loop.deliver({ kind: "sealing-step", command });
    const isOver = (): boolean =>
      !node.isManager || node.replica.state.keys !== before || row() !== oldRow;
    await pollUntil(isOver, STEP_MS.limit, STEP_MS.look);
    return true;
  }

  async #nextStep(): Promise<CommandOf<"sealing-step"> | null> {
    const { sealingKey, loop } = this.#parts;
    const { keys, secrets } = loop.node.replica.state;
    const task = nextSealingTask(
      keys.sealing,
      secrets,
      sealingKey.all.map(({ id }) => id),
    );
    if (task.kind === "none") return null;
    const [kind, present] = ["sealing-step" as const, sealingKey.find(keys.sealing.id)];
    if (present === undefined) throw noKey();
    if (task.kind === "end") return { kind, id: present.id, step: task };
    if (task.kind === "switch") {
      if (this.#made?.generation !== task.generation) this.#made = newKey(task.generation);
      const made = this.#made;
      await sealingKey.add([made]);
      return { kind, id: made.id, step: { ...task, formerId: present.id } };
    }
    const values = task.values.map((value) => {
      const former = sealingKey.find(keyIdOf(value.data));
      if (former === undefined) throw noKey();
      return resealed(value, former, present);
    });
    return { kind, id: present.id, step: { kind: "reseal", values } };
  }
}

/** A damaged value stays damaged under the new key's id, so that it does not hold up the rest. */
function resealed({ key, version, data }: SealedValue, from: Key, to: Key): SealedValue {
  const content = orNull(() => open(from.bytes, key, data));
  const sealed =
    content === null ? data.replace(keyIdOf(data), to.id) : seal(to.bytes, key, content);
  return { key, version, data: sealed };
}
