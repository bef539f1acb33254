import { createHash } from "node:crypto";
import { z } from "zod";
import type { ClusterState } from "../../../state/cluster.ts";
import { same } from "../../../state/equal.ts";
import { dnsFor, domainsOf, type IngressSettings } from "../../../state/ingress/routes.ts";
import { INGRESS_SETTINGS, isWildcard } from "../../../state/names.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { carries } from "../../../state/overlay/membership.ts";
import type { DataOf } from "../../../state/schemas/data-of.ts";
import {
  floatingAddressSchema,
  ingressSettingsSchema,
  routeDomainSchema,
  routeSchema,
} from "../../../state/schemas/ingress/ingress.ts";
import { since } from "../../../state/schemas/levels.ts";
import { certificateChooser, thumbprintOf } from "./certificates/choice.ts";
import type { KeyPair } from "./certificates/kinds.ts";
import { type GuardOffer, guardOffer, guardsSchema } from "./guards/offer.ts";
import type { IngressRecords } from "./records.ts";
import { runsProxy, settingsIn } from "../../../state/ingress/proxies.ts";
import { isAvoided } from "../../../state/nodes/degradation.ts";
import { certifiedDomains, type PageOffer, pageOffer, pageOfferSchema } from "./page-offer.ts";

/** The choice of a certificate also changes with the date. */
const OFFER_AGE_MS = 60_000;

type Records = Pick<IngressRecords, "all" | "get" | "settings" | "open">;

const digestSchema = z.string().regex(/^[0-9a-f]{16}$/);

/** What a node's proxy needs besides the rows of the overlay. It has no keys of certificates. */
export const planSchema = z.object({
  settings: ingressSettingsSchema,
  /** Whether load balancers are to send requests to this node. */
  isHealthy: z.boolean(),
  thumbprint: z
    .string()
    .regex(/^[\w-]+$/)
    .nullable(),
  /** Each domain, with the digest of its certificate. */
  domains: z.array(z.tuple([routeDomainSchema, digestSchema.nullable()])),
  /** The routes of all jobs. Those of stopped services have no rows. */
  routes: since(5, z.array(routeSchema.pick({ domain: true, path: true }))).optional(),
  /** The domains that need a stand-in until an ACME authority has issued their certificate. */
  awaited: z.array(routeDomainSchema).optional(),
  /** The floating address. With a hook, a provider routes it, so nobody announces it. */
  address: floatingAddressSchema.optional(),
  hasHook: z.literal(true).optional(),
  /** Another healthy node could take the address. */
  hasHeir: z.literal(true).optional(),
  /** The node is degraded, and a healthy one runs a proxy. */
  isDegraded: z.literal(true).optional(),
  guards: guardsSchema.optional(),
  page: pageOfferSchema.optional(),
});
export interface Plan extends DataOf<typeof planSchema> {}

/** What the plans of all nodes share, and the keys that belong to it. */
export interface Offer {
  readonly thumbprint: string | null;
  readonly domains: ReadonlyMap<string, string | null>;
  readonly routes?: Plan["routes"];
  readonly awaited?: readonly string[];
  /** By digest. */
  readonly pairs: ReadonlyMap<string, KeyPair>;
  readonly guarding?: GuardOffer | undefined;
  readonly page?: PageOffer | undefined;
}

const DIGESTS: WeakMap<KeyPair, string> = new WeakMap();

function digestOf(pair: KeyPair): string {
  const digest =
    DIGESTS.get(pair) ?? createHash("sha256").update(pair.chain).digest("hex").slice(0, 16);
  DIGESTS.set(pair, digest);
  return digest;
}

/** Makes a log holder's offer once for all who ask, because that reads every certificate. */
export class Offers {
  readonly #state: () => ClusterState;
  readonly #records: Records;
  #offer: Offer | null = null;
  #untilMs = 0;

  constructor(state: () => ClusterState, records: Records) {
    this.#state = state;
    this.#records = records;
  }

  /** Call this when a job or a record may have changed. */
  outdate(): void {
    this.#untilMs = 0;
  }

  /** Stays the same object as long as its content does. Throws OrchError `key-missing`. */
  present(): Offer {
    if (this.#offer !== null && performance.now() < this.#untilMs) return this.#offer;
    const [old, next] = [this.#offer, offerOf(this.#state(), this.#records, Date.now())];
    const isKept =
      old?.thumbprint === next.thumbprint &&
      same([...old.domains], [...next.domains]) &&
      same(old.routes, next.routes) &&
      same(old.awaited, next.awaited) &&
      same(old.page, next.page) &&
      same(old.guarding, next.guarding);
    this.#offer = isKept ? old : next;
    this.#untilMs = performance.now() + OFFER_AGE_MS;
    return this.#offer;
  }
}

function offerOf(state: ClusterState, records: Records, nowMs: number): Offer {
  const choose = certificateChooser(records, nowMs);
  const [domains, pairs] = [new Map<string, string | null>(), new Map<string, KeyPair>()];
  const guarding = guardOffer(state, (key, data) => records.open(key, data));
  // A guarded domain that an update removes must not go to a wildcard while its old tasks run.
  const guarded = guarding?.guards.routes.map(({ domain }) => domain) ?? [];
  const page = pageOffer(state, records);
  const all = [...domainsOf(state.jobs.values()), ...guarded, ...(page ? [page.domain] : [])];
  for (const domain of new Set(all.toSorted())) {
    const pair = choose(domain)?.pair;
    domains.set(domain, pair === undefined ? null : digestOf(pair));
    if (pair !== undefined) pairs.set(digestOf(pair), pair);
  }
  const isOrdered = records.settings()?.authority.kind === "acme";
  const awaited = (isOrdered ? certifiedDomains(state) : []).filter(
    (domain) =>
      domains.get(domain) === null && !isWildcard(domain) && !dnsFor(records.settings(), domain),
  );
  return {
    thumbprint: thumbprintOf(records),
    domains,
    routes: [...state.jobs.values()]
      .flatMap(({ spec }) => spec.services.flatMap(({ routes = [] }) => routes))
      .map(({ domain, path }) => ({ domain, path })),
    ...(awaited.length > 0 && { awaited }),
    pairs,
    guarding,
    page,
  };
}

/** Why load balancers are to keep away from a node. Null if they may use it. */
export function whyUnhealthy(
  state: ClusterState,
  node: NodeRecord,
): "overlay" | "drain" | "degraded" | null {
  if (!carries(node) && [...state.nodes.values()].some(carries)) return "overlay";
  if (node.leaving || node.shutdown || node.availability === "draining") return "drain";
  if (!isAvoided(node)) return null;
  const settings = settingsIn(state.configs.get(INGRESS_SETTINGS)?.data ?? "");
  const isBetter = (other: NodeRecord): boolean =>
    !isAvoided(other) && isHealthyProxy(state, settings, other);
  return state.nodes.values().some(isBetter) ? "degraded" : null;
}

function isHealthyProxy(
  state: ClusterState,
  settings: IngressSettings | null,
  node: NodeRecord,
): boolean {
  return node.liveness === "ready" && runsProxy(settings, node) && !whyUnhealthy(state, node);
}

/** The part of a node's plan that is about the floating address. */
export function floatingOf(
  state: ClusterState,
  records: Pick<IngressRecords, "settings" | "failover">,
  node: NodeRecord,
): Pick<Plan, "address" | "hasHook" | "hasHeir" | "isDegraded"> {
  const { address, hook } = records.failover() ?? {};
  const isHeir = (other: NodeRecord): boolean =>
    other.id !== node.id && isHealthyProxy(state, records.settings(), other);
  return {
    ...(address && { address }),
    ...(hook && { hasHook: true }),
    ...(address && state.nodes.values().some(isHeir) && { hasHeir: true }),
    ...(address && whyUnhealthy(state, node) === "degraded" && { isDegraded: true }),
  };
}
