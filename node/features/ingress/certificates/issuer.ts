import { Repeated } from "../../../../io/repeated.ts";
import { fault, faultOf, OrchError } from "../../../../lib/errors.ts";
import { dnsFor } from "../../../../state/ingress/routes.ts";
import { INGRESS_SETTINGS, isWildcard } from "../../../../state/names.ts";
import type { LocalNode } from "../../../local-node.ts";
import type { IngressRecords } from "../records.ts";
import { ownFinder } from "./choice.ts";
import { ACCOUNT, ACCOUNT_ID, AUTHORITY, DOMAIN, EMPTY_RECORD, ROOT_ID } from "./kinds.ts";
import type { Lego } from "./lego.ts";
import { factsOf, wildcardOver } from "./pem.ts";
import * as plan from "./plan.ts";
import type { Action, Notes, Situation } from "./plan.ts";
import { codeOf, FINE, NO_DNS, type Standing, standingOf } from "./standing.ts";
import { Steps } from "./steps.ts";
import { certifiedDomains } from "../page-offer.ts";

/** How many steps run at once. Probes count apart, because those of bad names are slow. */
const MAX_STEPS = 4;
const MAX_PROBES = 32;
/** Calls of `wake` within this time share one look at all domains. */
const GATHER_MS = 25;
/** The rest between two looks. Each repeats at most MAX_PROBES failed probes. */
const REST_PER_DOMAIN_MS = 1;
/** Timers do not follow the date when it jumps. */
const MAX_SLEEP_MS = 10 * 60_000;
const RETRY_MS = 5_000;

export interface IssuerParts {
  readonly records: IngressRecords;
  readonly local: Pick<LocalNode, "node">;
  readonly lego: Lego;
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
  /** The last look at all domains. */
  survey: Survey | null;
  line: Turn[];
}

interface Turn {
  readonly domain: string;
  readonly action: Action;
}

interface Survey {
  readonly domains: ReadonlySet<string>;
  /** Orders that are placed after the look are added in front. */
  readonly orderedAtMs: number[];
  /** Reads the domain's record and the date anew. */
  readonly situationOf: (domain: string) => Situation;
  /** The routed wildcard whose certificate is to serve the domain, or null. */
  readonly coverOf: (domain: string) => string | null;
}

/** Gets and renews the certificates of all domains, while its node is the manager. */
export class Issuer {
  readonly #parts: IssuerParts;
  #term: Term | null = null;
  #survey: Survey | null = null;
  readonly #looks: Repeated = new Repeated(() => {
    this.#run();
    return Promise.resolve(Infinity);
  });
  /** On the monotonic clock. */
  #restUntilMs = 0;

  constructor(parts: IssuerParts) {
    this.#parts = parts;
  }

  /** Call this when jobs, records, the manager or the proxies have changed. */
  wake(): void {
    if (this.#term !== null || this.#isActive) this.#wakeIn(0);
  }

  stop(): void {
    this.#looks.stop();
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
    const { situationOf, coverOf } = this.#look();
    const [situation, cover] = [situationOf(domain), coverOf(domain)];
    const { isRouted, authority, nowMs, record } = situation;
    if (cover !== null) {
      const message = `The domain ${domain} uses the certificate of ${cover}`;
      throw new OrchError(fault("conflict", message, `Run \`orch cert renew '${cover}'\`.`));
    }
    if (!isRouted) {
      const hint =
        "`orch domain ls` lists the domains. `orch cert add` replaces your own certificate.";
      throw new OrchError(fault("not-found", `No route needs a certificate for "${domain}"`, hint));
    }
    if (authority === null) {
      const message = "The ingress is disabled or has no authority, so orch orders no certificates";
      throw new OrchError(fault("conflict", message, "Choose one with `orch ingress enable`."));
    }
    if (ownFinder(records)(domain).some(({ pair }) => plan.ownEndsAtMs(factsOf(pair)) > nowMs)) {
      const message = `The domain ${domain} has a certificate that a user has added`;
      const hint = "Replace it with `orch cert add`, or remove it with `orch cert rm`.";
      throw new OrchError(fault("conflict", message, hint));
    }
    if (plan.lacksDns(situation))
      throw new OrchError(fault("conflict", NO_DNS.message, NO_DNS.hint));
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
    const situation = this.#survey.situationOf(this.#survey.coverOf(domain) ?? domain);
    const { problem, nextAttemptAtMs } = standingOf(situation);
    return { problem: problem && { ...problem, code: codeOf(situation) }, nextAttemptAtMs };
  }

  get #isActive(): boolean {
    return this.#parts.local.node.isManager && this.#parts.records.settings() !== null;
  }

  get #present(): Term {
    const { records, lego, log } = this.#parts;
    this.#term ??= {
      steps: new Steps(records, lego, log),
      notes: new Map(),
      running: new Map(),
      unreadySinceMs: new Map(),
      survey: null,
      line: [],
    };
    return this.#term;
  }

  #resign(): void {
    this.#term?.steps.stop();
    this.#term = null;
  }

  /** Has the issuer look at all domains within `waitMs`, or as soon after that as it has rested. */
  #wakeIn(waitMs: number): void {
    const restMs = this.#restUntilMs - performance.now();
    this.#looks.runWithin(Math.max(GATHER_MS, restMs, Math.min(waitMs, MAX_SLEEP_MS)));
  }

  /** Looks at all domains, and puts those that have a step to take in line. */
  #run(): void {
    if (!this.#isActive) return this.#resign();
    this.#guarded(() => {
      const [term, survey] = [this.#present, this.#look()];
      const { domains } = survey;
      this.#restUntilMs = performance.now() + domains.size * REST_PER_DOMAIN_MS;
      for (const known of [term.notes, term.unreadySinceMs])
        for (const domain of known.keys()) if (!domains.has(domain)) known.delete(domain);
      term.steps.keepRecords((domain) => plan.needsRecord(survey.situationOf(domain)));
      const due = [...domains].flatMap((domain) => {
        if (term.running.has(domain)) return [];
        // Asking about the proxies is slow, so it waits until the domain has its turn.
        const situation = { ...survey.situationOf(domain), unready: () => null };
        const action = this.#decide(situation);
        return action === null ? [] : { domain, action, rank: plan.rankOf(action, situation) };
      });
      const sorted = due.toSorted((a, b) => a.rank - b.rank);
      const repeated = sorted.filter(
        ({ action, rank }) => action === "probe" && rank > plan.NEW_WORK,
      );
      const later = new Set(repeated.slice(MAX_PROBES));
      if (later.size > 0) this.wake();
      term.survey = survey;
      term.line = sorted.filter((turn) => !later.has(turn));
      this.#fill(term);
    });
  }

  /** Starts steps from the line while there is room. Each is decided again when its turn comes. */
  #fill(term: Term): void {
    const { survey, running } = term;
    for (;;) {
      const actions = [...running.values()];
      const probes = actions.filter((action) => action === "probe").length;
      const hasRoom = ({ action }: Turn): boolean =>
        action === "probe"
          ? probes < MAX_PROBES
          : actions.length - probes < (action === "account" ? 1 : MAX_STEPS);
      const at = term.line.findIndex(hasRoom);
      const [turn] = at < 0 ? [] : term.line.splice(at, 1);
      if (turn === undefined || survey === null) return;
      const action = this.#decide(survey.situationOf(turn.domain));
      if (action === "order" && turn.action === action) survey.orderedAtMs.unshift(Date.now());
      if (action === turn.action) void this.#take(term, turn);
      else if (action !== null) term.line.push({ ...turn, action });
    }
  }

  /** Null if the domain waits. The issuer then wakes when the wait ends. */
  #decide(situation: Situation): Action | null {
    const step = plan.nextStep(situation);
    if (step.kind !== "wait") return step.kind;
    if (step.untilMs < Infinity) this.#wakeIn(step.untilMs - situation.nowMs);
    return null;
  }

  async #take(term: Term, { domain, action }: Turn): Promise<void> {
    const { records } = this.#parts;
    const { steps, notes, running } = term;
    running.set(domain, action);
    const work = {
      domain,
      stored: records.get(DOMAIN, domain),
      ...this.#notesOf(domain),
      settings: records.settings(),
      nodeAddresses: () => this.#nodeAddresses(),
    };
    notes.set(domain, await steps.take(action, work));
    running.delete(domain);
    if (this.#term !== term || !this.#isActive) return this.wake();
    this.#guarded(() => {
      const next = term.survey && this.#decide(term.survey.situationOf(domain));
      if (next !== null) term.line.unshift({ domain, action: next });
      this.#fill(term);
    });
  }

  #guarded(work: () => void): void {
    try {
      work();
    } catch (error) {
      const { code, message } = faultOf(error);
      // The vault reports a missing key itself.
      if (code !== "key-missing") this.#parts.log(`Cannot look after certificates: ${message}`);
      this.#wakeIn(RETRY_MS);
    }
  }

  #look(): Survey {
    const { records, local } = this.#parts;
    const routed = new Set(certifiedDomains(local.node.replica.state));
    const stored = records.all(DOMAIN);
    const ownOf = ownFinder(records);
    const id = this.#authority()?.id ?? "";
    const orders = [...stored.values()].flatMap(
      ({ value }) => plan.attemptsAt(value, id).orderedAtMs,
    );
    const orderedAtMs = plan.within(orders, plan.ORDER_WINDOW_MS, Date.now());
    const alone = (domain: string): Situation => {
      const [record, nowMs] = [records.get(DOMAIN, domain)?.value ?? EMPTY_RECORD, Date.now()];
      return {
        nowMs,
        authority: this.#authority(),
        hasAccount: records.get(ACCOUNT, ACCOUNT_ID) !== null,
        orderedAtMs,
        record,
        isRouted: routed.has(domain),
        isWildcard: isWildcard(domain),
        life: record.issued && factsOf(record.issued.pair),
        own: ownOf(domain).map(({ pair }) => factsOf(pair)),
        ...this.#notesOf(domain),
        unready: () => this.#unready(domain, nowMs),
      };
    };
    const coverOf = (domain: string): string | null => {
      const name = wildcardOver(domain) ?? "";
      return routed.has(name) && plan.isReliable(alone(name)) ? name : null;
    };
    const situationOf = (domain: string): Situation => {
      const situation = alone(domain);
      if (coverOf(domain) !== null) return { ...situation, isRouted: false };
      const held = records.get(DOMAIN, wildcardOver(domain) ?? "")?.value.issued;
      if (!held || held.authority !== situation.authority?.id) return situation;
      return { ...situation, own: [...situation.own, factsOf(held.pair)] };
    };
    return { domains: new Set([...routed, ...stored.keys()]), orderedAtMs, situationOf, coverOf };
  }

  /** With the DNS challenge it does not matter where a domain leads, so no probe counts. */
  #notesOf(domain: string): Pick<Situation, "notes" | "dns"> {
    const { records, local } = this.#parts;
    const [notes, dns] = [this.#term?.notes.get(domain) ?? {}, dnsFor(records.settings(), domain)];
    if (dns === null) return { notes, dns };
    const { configs, secrets } = local.node.replica.state;
    const versions = [configs.get(INGRESS_SETTINGS)?.version, secrets.get(dns.secret)?.version];
    return { notes: { ...notes, probed: undefined }, dns: versions.join() };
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
