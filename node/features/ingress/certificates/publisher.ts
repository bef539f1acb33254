import type { IngressProblem } from "../../../../contract/ingress.ts";
import { pause } from "../../../../io/waits.ts";
import { faultOf } from "../../../../lib/errors.ts";
import type { DnsSettings } from "../../../../state/ingress/routes.ts";
import type { Lego } from "./lego.ts";

/** How many processes of lego run at once. */
const MAX_RUNS = 8;
/** How long lego may still wait for a record that is no longer needed. Then it is killed. */
const GRACE_MS = 30_000;

/** A problem means that lego has failed. */
export type RecordState = "coming" | "visible" | IngressProblem;

interface Publication {
  readonly id: string;
  readonly release: AbortController;
  state: RecordState;
}

interface Wish {
  readonly dns: DnsSettings;
  readonly token: string;
  readonly key: string;
}

/** Keeps the DNS records of open orders published, for one term of a manager. */
export class Publisher {
  readonly #lego: Pick<Lego, "publish">;
  readonly #stop: AbortSignal;
  /** By domain. */
  readonly #publications: Map<string, Publication> = new Map();
  /** By zone. Some providers rewrite the whole zone, or hold only one record at a time. */
  readonly #runs: Map<string, Promise<unknown>> = new Map();
  /** By the name of a removed record that may still be cached. A wildcard has its domain's name. */
  readonly #rests: Map<string, Promise<unknown>> = new Map();
  readonly #graceMs: number;

  /** When `stop` aborts, the records stay, because the next manager may need them. */
  constructor(lego: Pick<Lego, "publish">, stop: AbortSignal, graceMs: number = GRACE_MS) {
    this.#lego = lego;
    this.#stop = stop;
    this.#graceMs = graceMs;
  }

  /** Null unless a record was begun with this id, and has not been removed since. */
  stateOf(domain: string, id: string): RecordState | null {
    const publication = this.#publications.get(domain);
    return publication?.id === id ? publication.state : null;
  }

  /** Begins to publish a record, in place of an earlier one for this domain. */
  begin(domain: string, id: string, wish: Wish): void {
    this.end(domain);
    const publication: Publication = { id, release: new AbortController(), state: "coming" };
    this.#publications.set(domain, publication);
    void this.#run(domain, publication, wish);
  }

  /** Has lego remove the domain's record, if there is one. */
  end(domain: string): void {
    this.#publications.get(domain)?.release.abort();
    this.#publications.delete(domain);
  }

  /** Ends the records of all other domains. */
  keep(isNeeded: (domain: string) => boolean): void {
    for (const domain of this.#publications.keys()) if (!isNeeded(domain)) this.end(domain);
  }

  async #run(domain: string, publication: Publication, wish: Wish): Promise<void> {
    const name = domain.replace(/^\*\./, "");
    // Only lego finds the real zone. Names with the same last two labels may share one.
    const zone = name.split(".").slice(-2).join(".");
    while (this.#rests.has(name) || this.#runs.has(zone) || this.#runs.size >= MAX_RUNS)
      await (this.#rests.get(name) ?? Promise.race(this.#runs.values()));
    if (publication.release.signal.aborted || this.#stop.aborted) return;
    const run = this.#publish(name, publication, wish)
      .catch((error: unknown) => {
        const { message, hint } = faultOf(error);
        publication.state = { message, hint };
      })
      .finally(() => this.#runs.delete(zone));
    this.#runs.set(zone, run);
  }

  async #publish(name: string, publication: Publication, { dns, ...wish }: Wish): Promise<void> {
    const [release, stuck] = [publication.release.signal, new AbortController()];
    // lego learns of the release only when it sees its record, which may never happen.
    release.addEventListener("abort", () => {
      setTimeout(() => publication.state === "coming" && stuck.abort(), this.#graceMs).unref();
    });
    const onVisible = (): void => void (publication.state = "visible");
    const signal = AbortSignal.any([this.#stop, stuck.signal]);
    const cachedMs = await this.#lego.publish(dns, { ...wish, name, release, onVisible }, signal);
    if (publication.state !== "visible") return;
    const rest = pause(cachedMs, this.#stop).then(() => this.#rests.delete(name));
    this.#rests.set(name, rest);
  }
}
