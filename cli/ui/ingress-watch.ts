import type { EventView } from "../../contract/cluster.ts";
import type { DomainView, IngressView } from "../../contract/ingress.ts";
import { type Fault, faultOf } from "../../lib/errors.ts";
import { INGRESS_PREFIX } from "../../state/names.ts";
import type { Client } from "../client/client.ts";
import type { IngressSeen, Snapshot } from "./snapshot.ts";

/** The state of a proxy has no events, so an enabled ingress is read this often. */
const POLL_MS = 5_000;
/** However much changes, a list rests this long, or for three times as long as its read took. */
const REST_MS = 500;
/** The manager asks each node about its proxy, and some may hang. */
const READ_MS = 10_000;

type Reader = Pick<Client, "get">;

/**
 * Follows the ingress beside the snapshots, which never wait for it. While the ingress is not
 * enabled, it asks only after a change that could alter the answer.
 */
export class IngressWatch {
  readonly #status: Reading<IngressView>;
  readonly #domains: Reading<readonly DomainView[]>;
  readonly #events = { config: 0, secret: 0 };

  /** `onNews` is called when `seen` has changed. */
  constructor(client: Reader, onNews: () => void, nowMs: () => number) {
    this.#status = new Reading(() => client.get("/v1/ingress", {}, READ_MS), onNews, nowMs);
    this.#domains = new Reading(() => client.get("/v1/domains", {}, READ_MS), onNews, nowMs);
  }

  get seen(): IngressSeen {
    const [status, domains] = [this.#status, this.#domains];
    return { status: status.value, domains: domains.value, fault: domains.fault ?? status.fault };
  }

  note({ type, config }: EventView): void {
    if (config?.startsWith(INGRESS_PREFIX)) this.#events[type === "secret" ? type : "config"] += 1;
  }

  /** Begins the reads that are due. `host` has just given this snapshot of the manager. */
  refresh({ jobs }: Snapshot, host: string): void {
    const isEnabled = this.#status.value?.settings?.isEnabled === true;
    const { config, secret } = this.#events;
    const basis = [host, config];
    const routed = new Set(this.#domains.value?.map(({ job }) => job));
    const ofJobs = jobs
      .filter(({ oneOff }) => oneOff === undefined)
      .map(({ name, version, services }) => [
        name,
        version,
        routed.has(name) && services.map(({ healthy, desired }) => [healthy, desired]),
      ]);
    this.#status.refresh(JSON.stringify(basis), isEnabled);
    this.#domains.refresh(JSON.stringify([basis, secret, ofJobs]), isEnabled);
  }
}

/** The last answer to one read. It stays if a later read fails. */
class Reading<Value> {
  value: Value | null = null;
  fault: Fault | null = null;
  readonly #read: () => Promise<Value>;
  readonly #onNews: () => void;
  readonly #nowMs: () => number;
  /** `basis` is null if the read must be repeated. */
  #last: { basis: string | null; readonly atMs: number } = { basis: null, atMs: -Infinity };
  #isBusy = false;
  #restMs = REST_MS;
  /** The proxies need a moment for a change, so the read after it is soon repeated once. */
  #isSettling = false;

  constructor(read: () => Promise<Value>, onNews: () => void, nowMs: () => number) {
    this.#read = read;
    this.#onNews = onNews;
    this.#nowMs = nowMs;
  }

  /** `basis` describes all that is known to change the answer. */
  refresh(basis: string, isPolled: boolean): void {
    const isChanged = basis !== this.#last.basis;
    if (!isChanged && !isPolled) return;
    const waitMs = isChanged || this.#isSettling ? this.#restMs : POLL_MS;
    if (this.#isBusy || this.#nowMs() - this.#last.atMs < waitMs) return;
    this.#last = { basis, atMs: this.#nowMs() };
    this.#isSettling = isChanged;
    void this.#take();
  }

  async #take(): Promise<void> {
    this.#isBusy = true;
    const before = JSON.stringify([this.value, this.fault]);
    try {
      [this.value, this.fault] = [await this.#read(), null];
    } catch (error) {
      const fault = faultOf(error);
      // The banner already says that there is no manager.
      if (fault.code !== "no-manager") this.fault = fault;
      this.#last.basis = null;
    }
    this.#restMs = Math.min(POLL_MS, Math.max(REST_MS, 3 * (this.#nowMs() - this.#last.atMs)));
    this.#isBusy = false;
    if (JSON.stringify([this.value, this.fault]) !== before) this.#onNews();
  }
}
