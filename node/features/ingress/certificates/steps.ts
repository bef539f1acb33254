import { faultOf, fault, OrchError } from "../../../../lib/errors.ts";
import { isoTime } from "../../../../lib/time.ts";
import { same } from "../../../../state/equal.ts";
import {
  type DnsSettings,
  dnsFor,
  type IngressSettings,
} from "../../../../state/ingress/routes.ts";
import { type IngressRecords, recordName, type Stored } from "../records.ts";
import type { Acme, AcmeSettings } from "./acme.ts";
import { thumbprintOf } from "./choice.ts";
import * as kinds from "./kinds.ts";
import type { Attempts, DomainRecord, Issued, KeyPair, Order } from "./kinds.ts";
import type { Lego } from "./lego.ts";
import type { Pending } from "./order.ts";
import { factsOf, newKey } from "./pem.ts";
import * as plan from "./plan.ts";
import type { Action, Notes } from "./plan.ts";
import { probe } from "./probe.ts";
import { Publisher } from "./publisher.ts";
import { Trouble } from "./trouble.ts";

const { ACCOUNT, ACCOUNT_ID, AUTHORITY, DOMAIN, EMPTY_RECORD, ROOT_ID } = kinds;

const HOUR_MS = 3_600_000;
/** After the authority has failed to open a session, no domain asks it for this long. */
const REOPEN_MS = 1_500;

/** A domain as it was when its step was decided. A write fails if the record has changed since. */
export interface Work {
  readonly domain: string;
  readonly stored: Stored<DomainRecord> | null;
  readonly notes: Notes;
  readonly settings: IngressSettings | null;
  /** As in `Situation`. */
  readonly dns: string | null;
  readonly nodeAddresses: () => ReadonlySet<string>;
}

type Records = Pick<IngressRecords, "all" | "get" | "put" | "settings">;

/** Writes a domain's attempts. It may be called again within one step. */
type Put = (attempts: Attempts, isRequested?: boolean) => Promise<Notes>;

/** A stored order, with what its next step needs. */
interface Open {
  readonly work: Work;
  readonly acme: Acme;
  readonly key: string;
  readonly attempts: Attempts;
  readonly order: Order;
  readonly put: Put;
}

interface Session {
  readonly settings: AcmeSettings;
  readonly key: string;
  readonly acme: Promise<Acme>;
  /** Until then, a session that has failed gives its error to all domains. */
  endsAtMs: number;
}

/** Carries out the steps that plan.ts decides, for one term of a manager. */
export class Steps {
  readonly #records: Records;
  readonly #log: (line: string) => void;
  readonly #stop: AbortController = new AbortController();
  readonly #publisher: Publisher;
  #session: Session | null = null;
  #creatingRoot: Promise<KeyPair> | null = null;

  constructor(records: Records, lego: Pick<Lego, "publish">, log: (line: string) => void) {
    this.#records = records;
    this.#log = log;
    this.#publisher = new Publisher(lego, this.#stop.signal);
  }

  /** Ends all requests to the authority. */
  stop(): void {
    this.#stop.abort();
  }

  /** Ends the DNS records of orders that no step will continue. */
  keepRecords(isNeeded: (domain: string) => boolean): void {
    this.#publisher.keep(isNeeded);
  }

  /** Returns the new notes of the domain. Never throws. */
  async take(action: Action, work: Work): Promise<Notes> {
    const { pause, probed, advice } = work.notes;
    const notes = { probed, advice };
    try {
      const news = await this.#take(action, work);
      if (!this.#records.get(DOMAIN, work.domain)?.value.attempts?.order)
        this.#publisher.end(work.domain);
      return { ...notes, ...news };
    } catch (error) {
      const { message, hint, code } = faultOf(error);
      const found = error instanceof Trouble ? error.problem : { message, hint };
      // After a write by someone else, the next step is decided from the new record.
      const problem = code === "version-mismatch" ? null : found;
      if (problem !== null && message !== pause?.problem?.message && !this.#stop.signal.aborted)
        this.#log(`No certificate for ${work.domain} yet: ${message}`);
      return { ...notes, ...plan.afterPause(work.notes, problem, Date.now()) };
    }
  }

  /** The internal authority, which is created when it is first needed. Throws OrchError. */
  async root(): Promise<KeyPair> {
    const present = this.#records.get(AUTHORITY, ROOT_ID);
    if (present !== null) return present.value;
    this.#creatingRoot ??= this.#createRoot().finally(() => (this.#creatingRoot = null));
    return this.#creatingRoot;
  }

  async #createRoot(): Promise<KeyPair> {
    const root = await (await import("./signing.ts")).newRoot(Date.now());
    await this.#records.put(AUTHORITY, ROOT_ID, root, null);
    return root;
  }

  async #take(action: Action, work: Work): Promise<Notes> {
    switch (action) {
      case "remove":
        await this.#records.put(DOMAIN, work.domain, null, work.stored);
        return {};
      case "sign":
        return this.#sign(work);
      case "account":
        await this.#records.put(ACCOUNT, ACCOUNT_ID, { key: newKey() }, null);
        return {};
      case "probe":
        return this.#probe(work);
      case "advice":
        return this.#advice(work);
      case "order":
      case "continue":
        return this.#order(work);
    }
  }

  async #sign(work: Work): Promise<Notes> {
    const root = await this.root();
    const nowMs = Date.now();
    const pair = await (await import("./signing.ts")).newLeaf(root, work.domain, nowMs);
    const { fromMs, untilMs, fingerprint } = factsOf(root);
    // Clients trust this root, so a wrong clock must never replace it.
    if (nowMs < fromMs || factsOf(pair).untilMs > untilMs) {
      const message = `The internal authority is valid from ${isoTime(fromMs)} to ${isoTime(untilMs)}, which does not cover a new certificate`;
      const hint = `Check the manager's date. \`orch secret rm ${recordName(AUTHORITY, ROOT_ID)}\` makes way for a new authority, which all clients must then trust.`;
      throw new OrchError(fault("conflict", message, hint));
    }
    return this.#store(work, { pair, source: "internal", authority: fingerprint });
  }

  async #probe({ domain, notes, settings, nodeAddresses }: Work): Promise<Notes> {
    const finding = await probe({
      domain,
      port: settings?.httpPort ?? 80,
      thumbprint: thumbprintOf(this.#records) ?? "",
      nodeAddresses: nodeAddresses(),
    });
    if (finding.problem !== null && finding.problem.message !== notes.probed?.problem?.message)
      this.#log(`No certificate for ${domain} yet: ${finding.problem.message}`);
    const probed = plan.afterProbe(notes.probed, finding, Date.now());
    // A good probe says nothing about the authority, so the pauses for it go on growing.
    return finding.problem === null && notes.pause ? { probed, pause: notes.pause } : { probed };
  }

  /** Places an order, or takes the next step of the stored one. */
  async #order(work: Work): Promise<Notes> {
    const { domain, notes } = work;
    const record = work.stored?.value ?? EMPTY_RECORD;
    const session = this.#open(work);
    const authority = session.settings.url;
    const attempts = plan.attemptsAt(record, authority);
    const doubt = attempts.order ? attempts.order.doubt : (notes.probed?.problem ?? null);
    let { stored } = work;
    const put: Put = async (next, isRequested = record.isRequested) => {
      const value = { ...record, isRequested, attempts: next };
      await this.#records.put(DOMAIN, domain, value, stored);
      // If someone else has written since, the old version stays, and the next write fails.
      const now = this.#records.get(DOMAIN, domain);
      if (same(now?.value, value)) stored = now;
      return {};
    };
    try {
      const [acme, { place }] = await Promise.all([session.acme, import("./order.ts")]);
      if (attempts.order !== null)
        return await this.#continue({
          work,
          acme,
          key: session.key,
          attempts,
          order: attempts.order,
          put,
        });
      const replaced = record.issued?.authority === authority ? record.issued.pair : null;
      const recent = plan.within(attempts.orderedAtMs, plan.ORDER_WINDOW_MS, Date.now());
      // The order counts first, so a write that keeps failing sends none.
      const counted = { ...attempts, orderedAtMs: [Date.now(), ...recent] };
      await put(counted);
      const order = { url: await place(acme, domain, replaced), key: newKey(), doubt };
      return await put({ ...counted, order });
    } catch (error) {
      if (!(error instanceof Trouble)) throw error;
      this.#distrust(session, error);
      // An order that the authority has turned down does not count, so an outage uses up nothing.
      const isCounted = attempts.order === null && stored !== work.stored;
      if (error.kind === "passing" && error.status > 0 && isCounted) await put(attempts);
      if (error.kind === "passing") throw error;
      const { problem, untilMs } = error;
      const atMs = Date.now();
      this.#log(`No certificate for ${domain} yet: ${problem.message}`);
      if (error.kind === "limited")
        return put(plan.afterLimit(attempts, problem, { atMs, untilMs }));
      const refusal = { problem, doubt: doubt?.message ?? null, dns: work.dns ?? undefined };
      // A renewal that a user has asked for is tried once. The backoff holds for later ones.
      return put(plan.afterRefusal(attempts, refusal, atMs), false);
    }
  }

  async #continue(open: Open): Promise<Notes> {
    const { work, acme, attempts, order } = open;
    if (this.#publisher.stateOf(work.domain, publicationId(open)) === "coming")
      return plan.whilePublishing(Date.now());
    const { advance } = await import("./order.ts");
    const dns = dnsFor(work.settings, work.domain);
    const later = (found: Parameters<typeof plan.afterLook>[1]): Notes | Promise<Notes> =>
      plan.afterLook(work.notes, found, Date.now()) ?? this.#giveUp(open);
    try {
      const progress = await advance(acme, work.domain, order, dns ? "dns-01" : "http-01");
      if (progress.kind === "lost") return await this.#giveUp(open);
      if (progress.kind === "issued") {
        const { authority } = attempts;
        return await this.#store(work, { pair: progress.pair, source: "acme", authority });
      }
      if (progress.kind === "challenge" && plan.isTriggerDue(order, Date.now())) {
        const unready = dns && (await this.#publish(open, dns, progress.challenge));
        if (unready !== null) return unready;
        await this.#trigger(open, progress.challenge);
      }
      return await later(progress);
    } catch (error) {
      if (!(error instanceof Trouble && error.status === 404)) throw error;
      return later("missing");
    }
  }

  /** Returns null once the challenge's record is in DNS, and until then the domain's notes. */
  async #publish(open: Open, dns: DnsSettings, challenge: Pending): Promise<Notes | null> {
    const { work, acme, key, attempts, put } = open;
    const state = this.#publisher.stateOf(work.domain, publicationId(open));
    if (state === "visible") return null;
    if (state === null)
      this.#publisher.begin(work.domain, publicationId(open), { dns, key, token: challenge.token });
    if (state === null || state === "coming") return plan.whilePublishing(Date.now());
    this.#log(`No certificate for ${work.domain} yet: ${state.message}`);
    const refusal = {
      problem: state,
      doubt: null,
      dns: work.dns ?? undefined,
      isUnpublished: true,
    };
    const refused = plan.afterRefusal(attempts, refusal, Date.now());
    // The first failure with these settings has cost no validation.
    if (attempts.failure?.dns !== work.dns)
      return put({ ...refused, refusedAtMs: attempts.refusedAtMs }, false);
    // Some providers refuse a record that a dead manager has left, and the next order would have
    // the same token. Giving up the authorization changes it, but counts as a failed validation.
    await acme.post(challenge.authorization, { status: "deactivated" }).catch(() => null);
    return put(refused, false);
  }

  /** The order notes the trigger first, so the next manager does not repeat it. */
  async #trigger({ acme, attempts, order, put }: Open, { url }: Pending): Promise<void> {
    const { trigger } = await import("./order.ts");
    const triggeredAtMs = [Date.now(), ...(order.triggeredAtMs ?? [])];
    await put({ ...attempts, order: { ...order, triggeredAtMs } });
    await trigger(acme, url).catch(async (error: unknown) => {
      // A request that was turned down has begun no validation.
      if (error instanceof Trouble && error.status > 0) await put(attempts);
      throw error;
    });
  }

  #giveUp({ work, attempts, put }: Open): Promise<Notes> {
    this.#log(`No certificate for ${work.domain} yet: The authority has lost the order`);
    return put(plan.afterLoss(attempts, Date.now()));
  }

  async #store(work: Work, got: Pick<Issued, "pair" | "source" | "authority">): Promise<Notes> {
    const facts = factsOf(got.pair);
    const issued = { ...got, obtainedAtMs: Date.now() };
    const record = plan.withIssued(work.stored?.value ?? EMPTY_RECORD, issued, facts);
    await this.#records.put(DOMAIN, work.domain, record, work.stored);
    this.#log(`${work.domain} has a new certificate, valid until ${isoTime(facts.untilMs)}`);
    return { probed: undefined, advice: undefined };
  }

  /** If the authority gives no advice, the time of renewal stays as it is. */
  async #advice(work: Work): Promise<Notes> {
    const { issued, ...record } = work.stored?.value ?? EMPTY_RECORD;
    if (issued === null) return askAgainIn(HOUR_MS);
    const [session, { advice }] = [this.#open(work), await import("./order.ts")];
    const found = await session.acme
      .then((acme) => advice(acme, issued.pair))
      .catch((error: unknown) => (error instanceof Trouble ? error.untilMs - Date.now() : 0));
    if (typeof found === "number") return askAgainIn(Math.max(HOUR_MS, found));
    if (found === null) return askAgainIn(24 * HOUR_MS);
    const life = factsOf(issued.pair);
    const renewAtMs = plan.advisedAtMs(issued.renewAtMs, found.window, life, Math.random());
    if (renewAtMs !== issued.renewAtMs) {
      const next = { ...record, issued: { ...issued, renewAtMs } };
      await this.#records.put(DOMAIN, work.domain, next, work.stored);
    }
    return askAgainIn(Math.min(24 * HOUR_MS, Math.max(60_000, found.waitMs ?? 6 * HOUR_MS)));
  }

  /** All domains share one session with the authority. */
  #open({ settings: all }: Work): Session {
    const account = this.#records.get(ACCOUNT, ACCOUNT_ID);
    const settings = all?.authority;
    if (account === null || settings?.kind !== "acme")
      throw new OrchError(fault("version-mismatch", "The ACME account has changed", ""));
    const { key } = account.value;
    const present = this.#session;
    if (present?.settings === settings && present.key === key && Date.now() < present.endsAtMs)
      return present;
    const hasNewEmail = present !== null && present.settings.email !== settings.email;
    const acme = import("./acme.ts")
      .then(({ Acme }) => Acme.open(settings, { key, hasNewEmail }, this.#stop.signal))
      .catch(async (error: unknown) => {
        const trouble = error instanceof Trouble ? error : null;
        session.endsAtMs = Math.max(Date.now() + REOPEN_MS, trouble?.untilMs ?? 0);
        if (trouble?.kind !== "refused") throw error;
        // The key of an account that the authority has closed can never have another.
        if (trouble.type === "unauthorized" && /deactivated|revoked/.test(trouble.message))
          await this.#records.put(ACCOUNT, ACCOUNT_ID, { key: newKey() }, account);
        // No validation was spent, and the domain is not the cause.
        throw new Trouble("passing", trouble.problem);
      });
    const session: Session = { settings, key, acme, endsAtMs: Date.now() + HOUR_MS };
    this.#session = session;
    return session;
  }

  /** Ends a session after an error that may concern the account or the whole authority. */
  #distrust(session: Session, trouble: Trouble): void {
    if (this.#session !== session) return;
    if (trouble.kind === "limited" && trouble.status >= 500) {
      const acme = session.acme.then(() => Promise.reject(trouble));
      acme.catch(() => null);
      this.#session = { ...session, acme, endsAtMs: trouble.untilMs };
    } else if (trouble.kind !== "limited")
      session.endsAtMs = Math.min(session.endsAtMs, Date.now() + REOPEN_MS);
  }
}

/** With other settings, or another secret, lego begins again. */
function publicationId({ order, work }: Open): string {
  return `${order.url} ${work.dns}`;
}

function askAgainIn(waitMs: number): Notes {
  return { advice: { atMs: Date.now(), untilMs: Date.now() + waitMs } };
}
