import { z } from "zod";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import type { LocalNode } from "../../local-node.ts";
import type { Peers } from "../../network/peers/peers.ts";
import type { Read } from "../../network/peers/request.ts";
import { type KeyPair, keyPairSchema } from "./certificates/kinds.ts";
import { floatingOf, type Offers, type Plan, planSchema, whyUnhealthy } from "./plan.ts";
import type { IngressRecords } from "./records.ts";
import { runsProxy } from "../../../state/ingress/proxies.ts";

const ASK_MS = 5_000;
const KEYS_PER_REQUEST = 200;

/** A node asks a log holder for its plan, or for the keys of some certificates in it. */
export const PLAN = {
  schema: z.object({
    kind: z.literal("proxy-plan"),
    isFresh: z.boolean(),
    digests: z.array(z.string()).max(KEYS_PER_REQUEST).nullable(),
  }),
  answer: z.object({
    plan: planSchema.nullable(),
    pairs: z.array(z.tuple([z.string(), keyPairSchema])),
  }),
  relayed: null,
} as const;
type Asked = z.infer<typeof PLAN.schema>;
type Answer = DataOf<typeof PLAN.answer>;

/** A plan with its keys, by digest. The plan is null if the node is not to run a proxy. */
export interface Supply {
  readonly plan: Plan | null;
  readonly pairs: ReadonlyMap<string, KeyPair>;
}

/** Gives other nodes their plans, and fetches that of this node. Keys stay in memory. */
export class PlanSource {
  readonly #self: NodeId;
  readonly #local: Pick<LocalNode, "node" | "request">;
  readonly #records: IngressRecords;
  readonly #offers: Offers;
  readonly #read: Read<Asked, Answer>;

  constructor(
    peers: Peers,
    local: Pick<LocalNode, "node" | "request">,
    records: IngressRecords,
    offers: Offers,
  ) {
    this.#offers = offers;
    this.#self = peers.self;
    this.#local = local;
    this.#records = records;
    this.#read = peers.stream<Asked, Answer>(PLAN, async (asked, { from }) => [
      await this.#answer(from, asked),
    ]);
  }

  /** Fetches the present plan from the manager. Throws OrchError. */
  async fresh(known: Supply["pairs"]): Promise<Supply> {
    const { manager } = this.#local.node;
    if (manager === null) throw unavailable("This node knows no manager");
    return this.#fetch(manager, true, known);
  }

  /** Fetches a plan from any log holder, which may be behind. Null if none has one. */
  async any(): Promise<Supply | null> {
    for (const holder of [this.#self, ...this.#local.node.memberList.others("holders")]) {
      const supply = await this.#fetch(holder, false, new Map()).catch(() => null);
      if (supply !== null && supply.plan !== null) return supply;
    }
    return null;
  }

  async #fetch(holder: NodeId, isFresh: boolean, known: Supply["pairs"]): Promise<Supply> {
    const { plan } = await this.#ask(holder, { kind: "proxy-plan", isFresh, digests: null });
    const digests = new Set(plan?.domains.flatMap(([, digest]) => digest ?? []));
    const pairs = new Map([...known].filter(([digest]) => digests.has(digest)));
    const missing = [...digests].filter((digest) => !pairs.has(digest));
    while (missing.length > 0) {
      const some = missing.splice(0, KEYS_PER_REQUEST);
      const answer = await this.#ask(holder, { kind: "proxy-plan", isFresh: false, digests: some });
      for (const [digest, pair] of answer.pairs) pairs.set(digest, pair);
    }
    if (pairs.size < digests.size) throw unavailable("A certificate has just been replaced");
    return { plan, pairs };
  }

  async #ask(holder: NodeId, asked: Asked): Promise<Answer> {
    if (holder === this.#self) return this.#answer(holder, asked);
    for await (const answer of this.#read(holder, asked, AbortSignal.timeout(ASK_MS)))
      return answer;
    throw unavailable(`Node ${holder} did not answer`);
  }

  async #answer(from: NodeId, { isFresh, digests }: Asked): Promise<Answer> {
    if (isFresh) await catchUp(this.#local, this.#self, ASK_MS);
    const { holdsLog, replica } = this.#local.node;
    const [settings, node] = [this.#records.settings(), replica.state.nodes.get(from)];
    if (!holdsLog || settings === null || node === undefined || !runsProxy(settings, node))
      return { plan: null, pairs: [] };
    // A follower gets no events for what it takes from a snapshot.
    if (!this.#local.node.isManager) this.#offers.outdate();
    const offer = this.#offers.present();
    if (digests !== null)
      return { plan: null, pairs: [...offer.pairs].filter(([digest]) => digests.includes(digest)) };
    const isHealthy = whyUnhealthy(replica.state, node) === null;
    const plan = {
      settings,
      isHealthy,
      thumbprint: offer.thumbprint,
      domains: [...offer.domains],
      ...(offer.routes && { routes: offer.routes }),
      ...(offer.awaited && { awaited: offer.awaited }),
      ...(offer.guarding && { guards: offer.guarding.guards }),
      ...(offer.page && { page: offer.page }),
    };
    return { plan: { ...plan, ...floatingOf(replica.state, this.#records, node) }, pairs: [] };
  }
}

/** Resolves if this node is the manager, and its state has every confirmed write. */
export async function catchUp(
  local: Pick<LocalNode, "node" | "request">,
  self: NodeId,
  timeoutMs: number,
): Promise<void> {
  const read = { kind: "read", query: { kind: "node", node: self }, stale: false } as const;
  const response = await local.request(read, timeoutMs);
  if (response.kind === "refused") throw new OrchError(response.fault);
  if (!local.node.isManager || local.node.replica.raft.appliedIndex < response.index)
    throw new OrchError(fault("no-manager", "The manager has just changed", "Try again."));
}

function unavailable(message: string): OrchError {
  return new OrchError(fault("unreachable", message, "The node tries again by itself."));
}
