import { setTimeout as delay } from "node:timers/promises";
import { z } from "zod";
import type { RecentErrors } from "../../../contract/requests.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import type { ProxyView } from "../../../contract/ingress.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { same } from "../../../state/equal.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { SickTask } from "../../../state/ingress/answers.ts";
import type { Tally } from "../../../state/jobs/canary.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import type { Asker } from "../../network/peers/request.ts";
import { floatingOf, type Offer, type Offers, whyUnhealthy } from "./plan.ts";
import { type ProxyReport, proxyReportSchema } from "./proxy.ts";
import { type IngressRecords } from "./records.ts";
import { type FleetFacts, proxyView } from "./views.ts";
import { runsProxy } from "../../../state/ingress/proxies.ts";
import { isWorker } from "../../../state/nodes/role.ts";
import { isAvoided } from "../../../state/nodes/degradation.ts";
import type { PageReport } from "./page-process.ts";

const RENEW_MS = 30_000;
const REPORT_MS = 2_000;
/** A node may miss its plan for this long, as when it has yet to learn who the manager is. */
const PATIENCE_MS = 3_000;
const POLL_MS = 100;
/** How often a proxy that fails or is silent is asked, because no order begins without a proxy. */
const RECHECK_MS = 5_000;
/** A report counts as current for this long for each proxy, so a large cluster is asked rarely. */
const REPORT_AGE_MS = 20;

/** Asks a node about its proxy. With `hasNews`, it first fetches its plan and carries it out. */
export const PROXY = {
  schema: z.object({ kind: z.literal("proxy"), hasNews: z.boolean() }),
  answer: proxyReportSchema,
} as const;

interface Parts {
  readonly state: () => ClusterState;
  readonly records: Pick<IngressRecords, "settings" | "failover">;
  readonly offers: Offers;
  readonly ask: Asker<z.infer<typeof PROXY.schema>, ProxyReport>;
  /** Called when a node has carried out its plan. */
  readonly onConfirmed: () => void;
}

/** What a node's plan is made of. Null if the node is not to run a proxy. */
type Wish = { readonly offer: Offer; readonly rest: unknown; readonly hasHeir: boolean } | null;

interface Member {
  /** Undefined unless the node has confirmed the last plan that this manager has told it of. */
  confirmed?: Wish | undefined;
  /** Null if the node did not answer the last question. */
  report?: ProxyReport | null;
  isAsked: boolean;
  askedAtMs?: number;
  /** Since when it has failed to confirm a plan. */
  missedAtMs?: number | undefined;
}

/**
 * On the manager, tells each node when its plan has changed, until it confirms. It stores nothing:
 * a new manager makes a new fleet, which asks all nodes.
 */
export class Fleet {
  readonly #parts: Parts;
  readonly #members: Map<NodeId, Member> = new Map();
  /** It outlasts a member, because the HAProxy of a silent node may go on. */
  readonly #applied: Map<NodeId, ReadonlyMap<string, string>> = new Map();
  readonly #madeAtMs: number = performance.now();
  #survey: { readonly done: Promise<void>; untilMs: number } | null = null;

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Asks the nodes whose plans are outdated. It does not wait, so a slow node delays no other. */
  tell(nowMs: number = performance.now()): void {
    const { nodes } = this.#parts.state();
    for (const id of this.#members.keys()) if (!getsPlans(nodes.get(id))) this.#members.delete(id);
    for (const node of nodes.values()) {
      if (!getsPlans(node)) continue;
      const [member, wish] = [
        this.#members.get(node.id) ?? { isAsked: false },
        this.#wishFor(node),
      ];
      this.#members.set(node.id, member);
      const { isAsked, askedAtMs = 0, confirmed, report } = member;
      const isDoubted = wish !== null && !report?.version && nowMs - askedAtMs >= RECHECK_MS;
      if (!isAsked && (isDoubted || !isSame(confirmed, wish))) void this.#renew(node, member, wish);
    }
  }

  /** Asks the proxies how they are, and returns what the manager then knows. */
  async survey(): Promise<FleetFacts> {
    if (this.#parts.records.settings() === null) return this.#facts();
    this.tell();
    // A new manager would otherwise report proxies that serve as starting.
    const isUnheard = (): boolean => this.#members.values().some(({ report }) => !report);
    while (performance.now() - this.#madeAtMs < REPORT_MS && isUnheard()) {
      await delay(POLL_MS);
      this.tell();
    }
    if (this.#survey === null || performance.now() >= this.#survey.untilMs)
      this.#survey = { done: this.#askAll(), untilMs: Infinity };
    await this.#survey.done;
    return this.#facts(PATIENCE_MS);
  }

  /** Whether every proxy that serves can answer the authority's challenge for a domain. */
  whyUnready(domain: string): string | null {
    const { thumbprint } = this.#parts.offers.present();
    const { proxies, offers } = this.#facts();
    if (offers.length === 0) return "no proxy serves";
    const knows = (offer: Offer): boolean =>
      offer.thumbprint === thumbprint && offer.domains.has(domain);
    const isStarting = proxies.some(({ state }) => state === "starting");
    return offers.every(knows) && !isStarting ? null : "not all proxies know the domain yet";
  }

  #facts(patienceMs: number = 0): FleetFacts {
    const state = this.#parts.state();
    const isUnused = this.#parts.records.settings() === null;
    const proxies: ProxyView[] = [];
    const errors: RecentErrors[] = [];
    const working: (readonly [string, number])[] = [];
    const sick: SickTask[] = [];
    const pages = new Map<string, PageReport>();
    const tallies: (readonly [string, Tally])[] = [];
    const [offers, refused] = [new Set<Offer>(), new Map<string, string>()];
    for (const node of state.nodes.values()) {
      const { confirmed, report: last, missedAtMs = -Infinity } = this.#members.get(node.id) ?? {};
      const wish = this.#wishFor(node);
      // Such a worker could invent errors that fail a canary, or hold up certificates by silence.
      const isOutsider = wish === null && isWorker(node);
      const report = isOutsider || performance.now() - missedAtMs < patienceMs ? undefined : last;
      const isSettled =
        isUnused || isOutsider || (confirmed !== undefined && same(confirmed?.rest, wish?.rest));
      proxies.push(proxyView(state, node, { isWanted: wish !== null, isSettled, report }));
      errors.push(...(report?.errors ?? []));
      working.push(...(report?.working ?? []));
      if (wish !== null && report?.applied) this.#applied.set(node.id, new Map(report.applied));
      else if (wish === null || report) this.#applied.delete(node.id);
      if (report?.page) pages.set(node.id, report.page);
      sick.push(...(report?.sick ?? []));
      tallies.push(...(report?.tallies ?? []));
      if (!confirmed || !report || report.version === null) continue;
      offers.add(confirmed.offer);
      for (const [digest, reason] of report.refused) refused.set(digest, `${node.name}: ${reason}`);
    }
    proxies.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    return {
      proxies,
      offer: this.#parts.offers.present(),
      offers: [...offers],
      refused,
      errors,
      working,
      applied: this.#applied,
      tallies,
      sick,
      pages,
    };
  }

  #wishFor(node: NodeRecord): Wish {
    const settings = this.#parts.records.settings();
    if (!runsProxy(settings, node)) return null;
    const state = this.#parts.state();
    // With the version, equal settings are news too, so a failed proxy tries again at once.
    const version = state.configs.get(INGRESS_SETTINGS)?.version;
    const { hasHeir = false, ...floating } = floatingOf(state, this.#parts.records, node);
    const rest = { settings, version, floating, unhealthy: whyUnhealthy(state, node) };
    return { offer: this.#parts.offers.present(), rest, hasHeir };
  }

  async #renew(node: NodeRecord, member: Member, wish: Wish): Promise<void> {
    const askedAtMs = performance.now();
    Object.assign(member, { isAsked: true, askedAtMs });
    const asked = { kind: "proxy", hasNews: true } as const;
    const signal = AbortSignal.timeout(RENEW_MS);
    const report = await this.#parts.ask.one(node, asked, signal).catch(() => null);
    // A node whose answer was lost may have any plan.
    Object.assign(member, {
      isAsked: false,
      report,
      confirmed: report === null ? undefined : wish,
      missedAtMs: report === null ? (member.missedAtMs ?? askedAtMs) : undefined,
    });
    if (report !== null) this.#parts.onConfirmed();
  }

  async #askAll(): Promise<void> {
    const { nodes } = this.#parts.state();
    const asked = [...this.#members].filter(([, { confirmed }]) => confirmed);
    const named = asked.flatMap(([id]) => nodes.get(id) ?? []);
    const before = new Map(asked.map(([id, { report }]) => [id, report]));
    const ask = (some: readonly NodeRecord[]): Promise<ReadonlyMap<string, ProxyReport>> =>
      this.#parts.ask.all(some, { kind: "proxy", hasNews: false }, REPORT_MS);
    const first = await ask(named);
    // One late answer of a busy machine is no failure.
    const doubted = named.filter(({ id }) => before.get(id)?.version && !first.get(id)?.version);
    const reports = new Map([...first, ...(await ask(doubted))]);
    for (const [id, member] of asked) {
      // The report that came with a confirmation in the meantime may be the newer one.
      if (member.report !== before.get(id)) continue;
      // A node that is busy with a new plan answers late, but has not failed.
      if (reports.has(id) || !member.isAsked) member.report = reports.get(id) ?? null;
    }
    if (this.#survey !== null)
      this.#survey.untilMs = performance.now() + named.length * REPORT_AGE_MS;
  }
}

/** A node whose link comes and goes is mostly down, but must learn that it is degraded. */
function getsPlans(node: NodeRecord | undefined): boolean {
  return node !== undefined && (node.liveness === "ready" || isAvoided(node));
}

function isSame(a: Wish | undefined, b: Wish): boolean {
  return (
    a !== undefined && a?.offer === b?.offer && a?.hasHeir === b?.hasHeir && same(a?.rest, b?.rest)
  );
}
