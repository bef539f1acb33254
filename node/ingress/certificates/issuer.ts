import { fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { domainsOf } from "../../../state/ingress/routes.ts";
import type { LocalNode } from "../../local-node.ts";
import type { IngressRecords } from "../records.ts";
import { ownFinder } from "./choice.ts";
import { ACCOUNT, ACCOUNT_ID, AUTHORITY, DOMAIN, EMPTY_RECORD, ROOT_ID } from "./kinds.ts";
import { factsOf } from "./pem.ts";
import * as plan from "./plan.ts";
import type { Action, Notes, Situation } from "./plan.ts";
import { FINE, type Standing, standingOf } from "./standing.ts";
import { Steps } from "./steps.ts";

/** How many steps run at once. Probes count apart, because those of bad names are slow. */
const MAX_STEPS = 4;
const MAX_PROBES = 32;
/** Calls of `wake` within this time share one look at all domains. */
const GATHER_MS = 25;
/** Timers do not follow the date when it jumps. */
const MAX_SLEEP_MS = 10 * 60_000;
const RETRY_MS = 5_000;

export interface IssuerParts {
  readonly records: IngressRecords;
  readonly local: Pick<LocalNode, "node">;
  readonly log: (line: string) => void;
  /** Null if a proxy serves, and all that do can answer the domain's challenge. */
  readonly whyUnready: (domain: string) => string | null;
}

/** What a node has while it is the manager. */
interface Term {
  readonly steps: Steps;
  readonly notes: Map<string, Notes>;
  readonly running: Map<string, Action>;
  readonly unreadySinceMs: Map<string, number>;
}

interface Survey {
  readonly domains: ReadonlySet<string>;
  readonly situationOf: (domain: string) => Situation;
}

/** Gets and renews the certificates of all domains, while its node is the manager. */
export class Issuer {
  readonly #parts: IssuerParts;
  #term: Term | null = null;
  #survey: Survey | null = null;
  #timer: NodeJS.Timeout | undefined;
  #isWoken = false;
  #isStopped = false;

  constructor(parts: IssuerParts) {
    this.#parts = parts;
  }

  /** Call this when jobs, records, the manager or the proxies have changed. */
  wake(): void {
    if (this.#isWoken || this.#isStopped) return;
    if (this.#term === null && !this.#isActive) return;
    this.#isWoken = true;
    this.#sleep(GATHER_MS);
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    this.#resign();
  }

  /** The certificate of the internal authority, in PEM. Throws OrchError. */
  async root(): Promise<string> {
    const { records } = this.#parts;
    const isInternal = records.settings()?.authority.kind === "internal";
    if (isInternal || records.get(AUTHORITY, ROOT_ID) !== null)
      return (await this.#present.steps.root()).chain;
    const hint = "`orch ingress enable --internal-ca` creates one.";
    throw new OrchError(fault("not-found", "This cluster has no internal authority", hint));
  }

  /** Makes a domain's order due now, within the authority's limits. Throws OrchError. */
  async renew(domain: string): Promise<void> {
    const { records } = this.#parts;
    const { isRouted, authority, own, nowMs, record } = this.#look().situationOf(domain);
    if (!isRouted) {
      const hint =
        "`orch domain ls` lists the domains. `orch cert add` replaces your own certificate.";
      throw new OrchError(fault("not-found", `No service has the domain "${domain}"`, hint));
    }
    if (authority === null) {
      const message = "The ingress is disabled or has no authority, so orch orders no certificates";
      throw new OrchError(fault("conflict", message, "Choose one with `orch ingress enable`."));
    }
    if (own.some((life) => plan.ownEndsAtMs(life) > nowMs)) {
      const message = `The domain ${domain} has a certificate that a user has added`;
      const hint = "Replace it with `orch cert add`, or remove it with `orch cert rm`.";
      throw new OrchError(fault("conflict", message, hint));
    }
    if (!record.isRequested)
      await records.put(
        DOMAIN,
        domain,
        { ...record, isRequested: true },
        records.get(DOMAIN, domain),
      );
    this.#term?.notes.delete(domain);
    this.wake();
  }

  standing(domain: string): Standing {
    if (!this.#isActive) return FINE;
    // A list of all domains shares one survey.
    if (this.#survey === null) queueMicrotask(() => (this.#survey = null));
    this.#survey ??= this.#look();
    return standingOf(this.#survey.situationOf(domain));
  }

  get #isActive(): boolean {
    return this.#parts.local.node.isManager && this.#parts.records.settings() !== null;
  }

  get #present(): Term {
    const { records, log } = this.#parts;
    this.#term ??= {
      steps: new Steps(records, log),
      notes: new Map(),
      running: new Map(),
      unreadySinceMs: new Map(),
    };
    return this.#term;
  }

  #resign(): void {
    this.#term?.steps.stop();
    this.#term = null;
  }

  #sleep(waitMs: number): void {
    clearTimeout(this.#timer);
    if (waitMs === Infinity) return;
    this.#timer = setTimeout(() => this.#run(), Math.min(waitMs, MAX_SLEEP_MS)).unref();
  }

  #run(): void {
    this.#isWoken = false;
    if (!this.#isActive) return this.#resign();
    try {
      this.#sleep(Math.max(GATHER_MS, this.#startSteps(this.#present) - Date.now()));
    } catch (error) {
      const { code, message } = faultOf(error);
      // The vault reports a missing key itself.
      if (code !== "key-missing") this.#parts.log(`Cannot look after certificates: ${message}`);
      this.#sleep(RETRY_MS);
    }
  }

  /** Starts the steps that are due and have room. Returns when the next one is due. */
  #startSteps(term: Term): number {
    const { domains, situationOf } = this.#look();
    for (const known of [term.notes, term.unreadySinceMs])
      for (const domain of known.keys()) if (!domains.has(domain)) known.delete(domain);
    let nextMs = Infinity;
    const due: { domain: string; action: Action; rank: number }[] = [];
    for (const domain of domains) {
      if (term.running.has(domain)) continue;
      const situation = situationOf(domain);
      const step = plan.nextStep(situation);
      if (step.kind === "wait") nextMs = Math.min(nextMs, step.untilMs);
      else due.push({ domain, action: step.kind, rank: plan.rankOf(step.kind, situation) });
    }
    for (const { domain, action } of due.toSorted((a, b) => a.rank - b.rank)) {
      const isProbe = action === "probe";
      const alike = [...term.running.values()].filter((each) => (each === "probe") === isProbe);
      const most = isProbe ? MAX_PROBES : action === "account" ? 1 : MAX_STEPS;
      if (alike.length < most) void this.#take(term, domain, action);
    }
    return nextMs;
  }

  async #take({ steps, notes, running }: Term, domain: string, action: Action): Promise<void> {
    const { records } = this.#parts;
    running.set(domain, action);
    const work = {
      domain,
      stored: records.get(DOMAIN, domain),
      notes: notes.get(domain) ?? {},
      settings: records.settings(),
      nodeAddresses: () => this.#nodeAddresses(),
    };
    notes.set(domain, await steps.take(action, work));
    running.delete(domain);
    this.wake();
  }

  #look(): Survey {
    const { records, local } = this.#parts;
    const nowMs = Date.now();
    const routed = new Set(domainsOf(local.node.replica.state.jobs.values()));
    const stored = records.all(DOMAIN);
    const ownOf = ownFinder(records);
    const authority = this.#authority();
    const orders = [...stored.values()].flatMap(
      ({ value }) => plan.attemptsAt(value, authority?.id ?? "").orderedAtMs,
    );
    const hasAccount = records.get(ACCOUNT, ACCOUNT_ID) !== null;
    const orderedAtMs = plan.within(orders, plan.ORDER_WINDOW_MS, nowMs);
    return {
      domains: new Set([...routed, ...stored.keys()]),
      situationOf: (domain) => {
        const record = stored.get(domain)?.value ?? EMPTY_RECORD;
        return {
          nowMs,
          authority,
          hasAccount,
          orderedAtMs,
          record,
          isRouted: routed.has(domain),
          life: record.issued && factsOf(record.issued.pair),
          own: ownOf(domain).map(({ pair }) => factsOf(pair)),
          notes: this.#term?.notes.get(domain) ?? {},
          unready: () => this.#unready(domain, nowMs),
        };
      },
    };
  }

  #unready(domain: string, nowMs: number): plan.Unready | null {
    const [reason, { unreadySinceMs }] = [this.#parts.whyUnready(domain), this.#present];
    if (reason === null) {
      unreadySinceMs.delete(domain);
      return null;
    }
    const sinceMs = unreadySinceMs.get(domain) ?? nowMs;
    unreadySinceMs.set(domain, sinceMs);
    return { reason, sinceMs };
  }

  #authority(): Situation["authority"] {
    const { records } = this.#parts;
    const settings = records.settings();
    if (settings === null || !settings.isEnabled || settings.authority.kind === "none") return null;
    if (settings.authority.kind === "acme") return { kind: "acme", id: settings.authority.url };
    const root = records.get(AUTHORITY, ROOT_ID);
    return { kind: "internal", id: root === null ? "" : factsOf(root.value).fingerprint };
  }

  #nodeAddresses(): ReadonlySet<string> {
    const nodes = [...this.#parts.local.node.replica.state.nodes.values()];
    return new Set(
      nodes.flatMap(({ publishAddress, addresses, guessed = [] }) => [
        publishAddress,
        ...[...addresses, ...guessed].map((address) => address.split("/")[2] ?? ""),
      ]),
    );
  }
}
