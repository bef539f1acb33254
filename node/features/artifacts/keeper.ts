import { z } from "zod";
import { architectureOf } from "../../../lib/architecture.ts";
import { backoffMs } from "../../../lib/backoff.ts";
import { messageOf } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { ServiceSpec } from "../../../state/spec.ts";
import { noManager } from "../../ask-manager.ts";
import type { Asker } from "../../network/peers/request.ts";
import { Repeated } from "../../../io/repeated.ts";
import { Ages } from "./times.ts";
import type { ArtifactParts, Artifacts } from "./artifacts.ts";
import type { Inventory } from "./inventory.ts";
import type { CarryOut } from "./orders.ts";
import { type Order, plan } from "./plan.ts";
import { type Want, type Wants, wantsOf } from "./wants.ts";

/** Changes are gathered for this long, so that copies do not compete with a deployment. */
const SETTLE_MS = 5_000;
/** How often the holders are asked although nothing has changed. A disk may have lost files. */
const CHECK_MS = 10 * 60_000;
/** The wait after a failed order. It doubles with each further failure. */
const RETRY_MS = { first: 30_000, last: 6 * 3_600_000 } as const;

/** A question to the manager. See `Keeper.provide`. */
export const PROVIDE = {
  schema: z.object({
    kind: z.literal("provide"),
    key: z.string(),
    architecture: z.string().nullable(),
  }),
  answer: z.object({ isComing: z.boolean(), message: z.string() }),
} as const;
type Wanted = z.infer<typeof PROVIDE.schema>;
type Outlook = z.infer<typeof PROVIDE.answer>;

export interface KeeperParts extends Pick<ArtifactParts, "peers" | "local" | "log"> {
  readonly artifacts: Artifacts;
  readonly inventory: Inventory;
  readonly carryOut: CarryOut;
  /** Those of the nodes whose engines have the service's image. */
  readonly locate: (service: ServiceSpec, nodes: readonly NodeId[]) => Promise<readonly NodeId[]>;
}

interface Failure {
  readonly waitMs: number;
  readonly untilMs: number;
  readonly message: string;
}

/**
 * On the manager, sees to it that each needed artifact has its holders. It stores nothing: a new
 * manager asks the nodes what they have. See decision 0080.
 */
export class Keeper {
  readonly #parts: KeeperParts;
  readonly #asker: Asker<Wanted, Outlook>;
  readonly #passes = new Repeated(() => this.#pass());
  readonly #ages = new Ages();
  /** Each node carries out one order at a time. */
  readonly #busy = new Set<NodeId>();
  /** By key, and then by node. */
  readonly #failures = new Map<string, Map<NodeId, Failure>>();
  /** The orders of the last plan that make a copy. */
  #coming: readonly Order[] = [];
  /** What the last plan was made for. Null makes the next pass plan anyway. */
  #planned: string | null = null;
  #dueMs = 0;

  constructor(parts: KeeperParts) {
    this.#parts = parts;
    this.#asker = parts.peers.question(PROVIDE, (wanted, { from }) => this.#answer(wanted, from));
  }

  /** Begins to follow the cluster. Returns a function that ends this. */
  start(): () => void {
    const soon = (): void => this.#passes.runWithin(SETTLE_MS);
    const unwatch = this.#parts.local.watch(soon);
    soon();
    return () => {
      unwatch();
      this.#passes.stop();
    };
  }

  /** Asks whether holders are about to get an artifact, or else why not. Throws OrchError. */
  async provide(key: string, architecture: string | null = null): Promise<Outlook> {
    return this.#parts.inventory.askManager(this.#asker, { kind: "provide", key, architecture });
  }

  /** Plans now, even if nothing seems to have changed. Never throws. */
  replan(): Promise<void> {
    this.#planned = null;
    return this.#passes.now();
  }

  /** Why an order for this key has failed. Empty if none has. */
  messageOf(key: string): string {
    return this.#failures.get(key)?.values().next().value?.message ?? "";
  }

  async #answer({ key, architecture }: Wanted, from: NodeId): Promise<Outlook> {
    if (!this.#parts.local.node.isManager) throw noManager();
    this.#parts.artifacts.allowance.requireKey(from, key);
    const isComing = (): boolean =>
      this.#coming.some((order) => order.key === key && order.architecture === architecture);
    if (!isComing()) await this.replan();
    return { isComing: isComing(), message: this.messageOf(key) };
  }

  async #pass(): Promise<number> {
    const { local, inventory } = this.#parts;
    if (local.node.isManager) {
      // Only the loss of the manager's role is expected here, and the next manager goes on.
      await this.#plan().catch(() => (this.#planned = null));
    } else {
      [this.#planned, this.#coming] = [null, []];
      this.#failures.clear();
      inventory.forget();
    }
    return RETRY_MS.first;
  }

  async #plan(): Promise<void> {
    const { artifacts, inventory, local } = this.#parts;
    const nowMs = performance.now();
    const about = (wants: Wants): string =>
      [...artifacts.holders, ...wants.values().map(summaryOf)].join();
    if (nowMs < this.#dueMs && about(wantsOf(local.node.replica.state)) === this.#planned) return;
    const wants = await inventory.wants();
    this.#planned = about(wants);
    const stock = await inventory.stock(wants.size > 0 && inventory.isCensusDue);
    const keys = new Set(stock.held.map(({ manifest }) => manifest.key));
    for (const want of wants.values())
      if (!keys.has(want.key) && stock.holders.length > 0) await this.#locate(want);
    for (const key of this.#failures.keys())
      if (!wants.has(key) && !keys.has(key)) this.#failures.delete(key);
    const isWaiting = (failure?: Failure): boolean => nowMs < (failure?.untilMs ?? 0);
    const waiting = (key: string): readonly Failure[] =>
      [...(this.#failures.get(key)?.values() ?? [])].filter(isWaiting);
    const mayTry = (node: NodeId, key: string): boolean =>
      local.node.replica.state.nodes.get(node)?.liveness === "ready" &&
      !isWaiting(this.#failures.get(key)?.get(node));
    const failures = (key: string): number => waiting(key).length;
    const ageMsOf = this.#ages.measure(stock.held, nowMs);
    const orders = plan({ ...stock, wants, mayTry, failures, ageMsOf });
    this.#coming = orders.filter(({ kind }) => kind !== "drop");
    this.#dueMs = this.#failures
      .keys()
      .flatMap(waiting)
      .reduce((ms, { untilMs }) => Math.min(ms, untilMs), nowMs + (stock.isWhole ? CHECK_MS : 0));
    for (const [node, own] of Map.groupBy(orders, (order) => order.node)) {
      const due = own.filter(({ key }) => mayTry(node, key));
      if (due.length > 0 && !this.#busy.has(node)) void this.#work(node, due);
    }
  }

  /** Adds the nodes whose engines have a build that no task has run yet. */
  async #locate({ service, isNeeded, isPulled, nodes }: Want): Promise<void> {
    if (service === null || !isNeeded || isPulled) return;
    const { inventory, locate } = this.#parts;
    const engines = inventory.readyNodes.filter(({ drivers }) => drivers.includes("docker"));
    const having = await locate(
      service,
      engines.map(({ id }) => id),
    );
    for (const { id, arch } of engines.filter((node) => having.includes(node.id))) {
      const architecture = architectureOf(service.options.platform, arch);
      nodes.set(architecture, (nodes.get(architecture) ?? new Set()).add(id));
    }
  }

  /** Does the drops and one long order. The next plan may have a more urgent one. */
  async #work(node: NodeId, orders: readonly Order[]): Promise<void> {
    const { artifacts, carryOut, inventory, log } = this.#parts;
    this.#busy.add(node);
    const { drop = [], long = [] } = Object.groupBy(orders, ({ kind }) =>
      kind === "drop" ? "drop" : "long",
    );
    for (const order of [...drop, ...long.slice(0, 1)]) {
      try {
        await carryOut(order);
        this.#failures.get(order.key)?.delete(node);
      } catch (error) {
        // Other nodes may have failed at the same key while this order ran.
        const failures = this.#failures.get(order.key) ?? new Map<NodeId, Failure>();
        const lastMs = failures.get(node)?.waitMs ?? RETRY_MS.first / 2;
        const waitMs = backoffMs(lastMs, 1, RETRY_MS.last);
        const message = `${artifacts.named(node).name}: ${messageOf(error)}`;
        failures.set(node, { waitMs, untilMs: performance.now() + waitMs, message });
        this.#failures.set(order.key, failures);
        log(`Cannot ${order.kind} ${order.key.slice(0, 19)} on ${message}`);
      }
    }
    inventory.include(node);
    this.#busy.delete(node);
    await this.replan();
  }
}

function summaryOf({ key, isNeeded, nodes }: Want): string {
  return `${key} ${isNeeded} ${[...nodes.keys()].join()}`;
}
