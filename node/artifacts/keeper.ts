import { z } from "zod";
import {
  imageRemovalSchema,
  type ImageRemovalView,
  type ImageView,
} from "../../contract/artifacts.ts";
import { architectureOf } from "../../lib/architecture.ts";
import { fault, messageOf, OrchError } from "../../lib/errors.ts";
import { someInWords } from "../../lib/words.ts";
import type { NodeId } from "../../state/ids.ts";
import type { NodeRecord } from "../../state/nodes/node-record.ts";
import type { DataOf } from "../../state/schemas/data.ts";
import { imagePinSchema, imageSchema } from "../../state/schemas/image.ts";
import { since } from "../../state/schemas/levels.ts";
import type { Imaged } from "../../state/services/image.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { Asker, Read } from "../peers/request.ts";
import { Repeated } from "../repeated.ts";
import { pause } from "../waits.ts";
import type { ArtifactParts, Artifacts } from "./artifacts.ts";
import { imageViews, isCalled } from "./image-list.ts";
import { idOf } from "./manifest.ts";
import { type Held, heldOf, type Order, plan } from "./plan.ts";
import { type Want, type Wants, wantsOf } from "./wants.ts";

/** Changes are gathered for this long, so that copies do not compete with a deployment. */
const SETTLE_MS = 5_000;
/** How often the holders are asked although nothing has changed. A disk may have lost files. */
const CHECK_MS = 10 * 60_000;
/** How often all nodes are asked. A former log holder may still have copies. */
const CENSUS_MS = 3_600_000;
/** The wait after a failed order. It doubles with each further failure. */
const RETRY_MS = { first: 30_000, last: 6 * 3_600_000 } as const;
/** An order that takes this long is given up, because its engine may hang. */
const ORDER_MS = 3_600_000;
const ASK_MS = 20_000;

/** Questions to the manager. `provide` names a key and an architecture, and `remove` a name. */
export const KEEPER = {
  schema: since(
    2,
    z.object({
      kind: z.literal("keeper"),
      action: z.enum(["provide", "list", "remove"]),
      name: z.string(),
    }),
  ),
  answer: imageRemovalSchema.extend({ isComing: z.boolean(), message: z.string() }),
  callers: "members",
} as const;
type KeeperQuestion = z.infer<typeof KEEPER.schema>;
type KeeperAnswer = DataOf<typeof KEEPER.answer>;
const NOTHING = { removed: [], kept: [], isComing: false, message: "" };

/** Orders of the manager. The answer is empty, and ends when the order is carried out. */
export const ORDER = {
  schema: since(
    2,
    z.discriminatedUnion("kind", [
      z.object({
        kind: z.literal("capture"),
        image: imageSchema,
        imagePin: imagePinSchema.optional(),
        options: z.object({ platform: z.string().optional() }),
      }),
      z.object({ kind: z.literal("drop"), id: z.string(), addedAtMs: z.number() }),
    ]),
  ),
  answer: z.never(),
  callers: "log-holders",
  relayed: null,
} as const;

export interface KeeperParts extends ArtifactParts {
  readonly artifacts: Artifacts;
  /** Copies the service's image from this node's engine into its store. */
  readonly capture: (service: Imaged) => Promise<void>;
  /** Those of the nodes whose engines have the service's image. */
  readonly locate: (service: ServiceSpec, nodes: readonly NodeId[]) => Promise<readonly NodeId[]>;
}

/**
 * On the manager, sees to it that each needed artifact has its holders. It stores nothing: a new
 * manager asks the nodes what they have. See decision 0080.
 */
export class Keeper {
  readonly #parts: KeeperParts;
  readonly #asker: Asker<KeeperQuestion, KeeperAnswer>;
  readonly #readOrder: Read<z.infer<typeof ORDER.schema>, never>;
  readonly #passes = new Repeated(() => this.#pass());
  readonly #stopped = new AbortController();
  /** Each node carries out one order at a time. */
  readonly #busy = new Set<NodeId>();
  /** By key, and then by node. */
  readonly #failures = new Map<string, Map<NodeId, Failure>>();
  /** The keys and architectures for which the last plan has orders. */
  #coming: ReadonlySet<string> = new Set();
  /** The nodes that had an artifact when they were last asked. */
  #having: readonly NodeId[] = [];
  /** What the last plan was made for. Null makes the next pass plan anyway. */
  #planned: string | null = null;
  #dueMs = 0;
  #censusMs = 0;

  constructor(parts: KeeperParts) {
    this.#parts = parts;
    this.#asker = parts.peers.question(KEEPER, (question) => this.#answer(question));
    this.#readOrder = parts.peers.stream(ORDER, (order) => this.#obey(order).then(() => []));
  }

  /** Begins to follow the cluster. Returns a function that ends this. */
  start(): () => void {
    const { signal } = this.#stopped;
    let isSettling = false;
    const soon = (): void => {
      if (isSettling) return;
      isSettling = true;
      void pause(SETTLE_MS, signal).then(() => {
        isSettling = false;
        return this.#passes.now();
      });
    };
    const unwatch = this.#parts.local.watch(soon);
    soon();
    return () => {
      unwatch();
      this.#passes.stop();
      this.#stopped.abort();
    };
  }

  /** Asks whether holders are about to get an artifact, or else why not. Throws OrchError. */
  provide(
    key: string,
    architecture: string | null = null,
  ): Promise<Pick<KeeperAnswer, "isComing" | "message">> {
    return this.#ask("provide", `${key} ${architecture}`);
  }

  async list(): Promise<readonly ImageView[]> {
    return (await this.#ask("list", "")).kept;
  }

  async remove(name: string): Promise<ImageRemovalView> {
    const { removed, kept } = await this.#ask("remove", name);
    if (removed.length > 0) return { removed, kept };
    const jobs = [...new Set(kept.filter(({ isNeeded }) => isNeeded).flatMap((each) => each.jobs))];
    const hint = "An image stays while a job runs it, or would after a rollback.";
    throw new OrchError(
      jobs.length === 0
        ? fault("not-found", `No node holds an image "${name}"`, "`orch image ls` shows them.")
        : fault("conflict", `${name} is needed by ${someInWords(jobs)}`, hint, { jobs }),
    );
  }

  async #ask(action: KeeperQuestion["action"], name: string): Promise<KeeperAnswer> {
    const { artifacts, local } = this.#parts;
    artifacts.requireLevel();
    if (local.node.manager === null) throw noManager();
    const manager = artifacts.named(local.node.manager);
    return this.#asker.one(manager, { kind: "keeper", action, name }, AbortSignal.timeout(ASK_MS));
  }

  async #answer({ action, name }: KeeperQuestion): Promise<KeeperAnswer> {
    if (!this.#parts.local.node.isManager) throw noManager();
    if (action === "provide") {
      if (!this.#coming.has(name)) await this.#replan();
      return {
        ...NOTHING,
        isComing: this.#coming.has(name),
        message: this.#messageOf(name.split(" ")[0] ?? ""),
      };
    }
    const wants = await this.#wants();
    const { held } = await this.#inventory(action === "remove");
    const views = (some: readonly Held[]): readonly ImageView[] =>
      imageViews(
        some,
        wants,
        (node) => this.#parts.artifacts.named(node).name,
        (key) => this.#messageOf(key),
      );
    // What the user is about to see as missing should not wait for the next check.
    void this.#replan();
    if (action === "list") return { ...NOTHING, kept: views(held) };
    const called = held.filter(
      ({ manifest }) => manifest.kind === "image" && isCalled(manifest, name),
    );
    for (const each of called.filter(({ manifest }) => !wants.get(manifest.key)?.isNeeded))
      for (const node of each.nodes)
        await this.#carryOut({
          kind: "drop",
          node,
          held: each,
          key: each.manifest.key,
          architecture: null,
        });
    const all = views(called).filter((view) => isCalled(view, name));
    const { kept = [], removed = [] } = Object.groupBy(all, (v) =>
      v.isNeeded ? "kept" : "removed",
    );
    return { ...NOTHING, kept, removed };
  }

  async #obey(order: z.infer<typeof ORDER.schema>): Promise<void> {
    if (order.kind === "capture") await this.#parts.capture(order);
    else await this.#parts.artifacts.store.remove(order.id, order.addedAtMs);
  }

  #replan(): Promise<void> {
    this.#planned = null;
    return this.#passes.now();
  }

  async #pass(): Promise<number> {
    if (this.#parts.local.node.isManager && this.#parts.artifacts.areKnown) {
      // Only the loss of the manager's role is expected here, and the next manager goes on.
      await this.#plan().catch(() => (this.#planned = null));
    } else {
      [this.#planned, this.#censusMs, this.#coming] = [null, 0, new Set()];
      this.#failures.clear();
    }
    return RETRY_MS.first;
  }

  async #plan(): Promise<void> {
    const { artifacts, local } = this.#parts;
    const nowMs = performance.now();
    const about = (wants: Wants): string =>
      [...artifacts.holders, ...wants.values().map(summaryOf)].join();
    if (about(wantsOf(local.node.replica.state)) === this.#planned && nowMs < this.#dueMs) return;
    const wants = await this.#wants();
    this.#planned = about(wants);
    const { held, holders } = await this.#inventory(wants.size > 0 && nowMs >= this.#censusMs);
    const keys = new Set(held.map(({ manifest }) => manifest.key));
    for (const want of wants.values()) if (!keys.has(want.key)) await this.#locate(want);
    for (const key of this.#failures.keys())
      if (!wants.has(key) && !keys.has(key)) this.#failures.delete(key);
    const mayTry = (node: NodeId, key: string): boolean =>
      local.node.replica.state.nodes.get(node)?.liveness === "ready" &&
      nowMs >= (this.#failures.get(key)?.get(node)?.untilMs ?? 0);
    const orders = plan({ wants, held, holders, mayTry, nowMs: Date.now() });
    this.#coming = new Set(
      orders
        .filter(({ kind }) => kind !== "drop")
        .map((each) => `${each.key} ${each.architecture}`),
    );
    const retries = this.#failures.values().flatMap((each) => each.values());
    const isWhole = holders.length === artifacts.holders.length;
    this.#dueMs = retries
      .filter(({ untilMs }) => untilMs > nowMs)
      .reduce((ms, { untilMs }) => Math.min(ms, untilMs), nowMs + (isWhole ? CHECK_MS : 0));
    for (const [node, own] of Map.groupBy(orders, (order) => order.node)) {
      const due = own.filter(({ key }) => mayTry(node, key));
      if (due.length > 0 && !this.#busy.has(node)) void this.#work(node, due);
    }
  }

  /** The state of a new manager may be behind, and what it lacks would be deleted. */
  async #wants(): Promise<Wants> {
    const { local, peers } = this.#parts;
    const query = { kind: "node", node: peers.self } as const;
    const response = await local.request({ kind: "read", query, stale: false }, ASK_MS);
    if (response.kind === "refused" || !local.node.isManager) throw noManager();
    return wantsOf(local.node.replica.state);
  }

  async #inventory(isCensus: boolean): Promise<{ held: readonly Held[]; holders: NodeId[] }> {
    const { artifacts } = this.#parts;
    const { holders } = artifacts;
    const others = this.#readyNodes().filter(({ id }) => isCensus || this.#having.includes(id));
    if (isCensus) this.#censusMs = performance.now() + CENSUS_MS;
    const nodes = [...holders, ...others.map(({ id }) => id)];
    const answers = await artifacts.ask(nodes, { only: null, blobs: [] });
    const known = new Set([...this.#having, ...answers.keys()]);
    this.#having = [...known].filter((id) => answers.get(id)?.manifests.length !== 0);
    return {
      held: heldOf(answers.entries().map(([node, { manifests }]) => [node, manifests])),
      holders: holders.filter((id) => answers.get(id)?.mayHold),
    };
  }

  /** Adds the nodes whose engines have a build that no task has run yet. */
  async #locate({ service, isNeeded, isPulled, nodes }: Want): Promise<void> {
    if (service === null || !isNeeded || isPulled) return;
    const engines = this.#readyNodes().filter(({ drivers }) => drivers.includes("docker"));
    const having = await this.#parts.locate(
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
    this.#busy.add(node);
    const { drop = [], long = [] } = Object.groupBy(orders, ({ kind }) =>
      kind === "drop" ? "drop" : "long",
    );
    for (const order of [...drop, ...long.slice(0, 1)]) {
      const failures = this.#failures.get(order.key) ?? new Map<NodeId, Failure>();
      try {
        await this.#carryOut(order);
        failures.delete(node);
      } catch (error) {
        const waitMs = Math.min(
          RETRY_MS.last,
          2 * (failures.get(node)?.waitMs ?? RETRY_MS.first / 2),
        );
        const message = `${this.#parts.artifacts.named(node).name}: ${messageOf(error)}`;
        failures.set(node, { waitMs, untilMs: performance.now() + waitMs, message });
        this.#failures.set(order.key, failures);
        this.#parts.log(`Cannot ${order.kind} ${order.key.slice(0, 19)} on ${message}`);
      }
    }
    this.#having = [...this.#having, node];
    this.#busy.delete(node);
    await this.#replan();
  }

  async #carryOut(order: Order): Promise<void> {
    const { artifacts, peers } = this.#parts;
    const signal = AbortSignal.any([this.#stopped.signal, AbortSignal.timeout(ORDER_MS)]);
    if (order.kind === "take") {
      for await (const _ of artifacts.take(
        order.node,
        order.held.manifest,
        order.held.nodes,
        signal,
      ));
      return;
    }
    const asked = requestFor(order);
    if (order.node === peers.self) await this.#obey(asked);
    else await Array.fromAsync(this.#readOrder(order.node, asked, signal));
  }

  #readyNodes(): readonly NodeRecord[] {
    const { nodes } = this.#parts.local.node.replica.state;
    return [...nodes.values()].filter(({ liveness }) => liveness === "ready");
  }

  #messageOf(key: string): string {
    return this.#failures.get(key)?.values().next().value?.message ?? "";
  }
}

interface Failure {
  readonly waitMs: number;
  readonly untilMs: number;
  readonly message: string;
}

function requestFor(order: Exclude<Order, { kind: "take" }>): z.infer<typeof ORDER.schema> {
  if (order.kind === "drop")
    return {
      kind: "drop",
      id: idOf(order.held.manifest),
      addedAtMs: order.held.manifest.addedAtMs,
    };
  const { image, imagePin, options } = order.service;
  return { kind: "capture", image: image ?? "", imagePin, options: { platform: options.platform } };
}

function summaryOf({ key, isNeeded, nodes }: Want): string {
  return `${key} ${isNeeded} ${[...nodes.keys()].join()}`;
}

function noManager(): OrchError {
  return new OrchError(fault("no-manager", "The cluster has no manager now", "Try again."));
}
