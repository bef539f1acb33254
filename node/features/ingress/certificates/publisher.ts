import type { IngressProblem } from "../../../../contract/ingress.ts";
import { faultOf } from "../../../../lib/errors.ts";
import type { DnsSettings } from "../../../../state/ingress/routes.ts";
import type { Lego } from "./lego.ts";

/** How many processes of lego run at once. */
const MAX_RUNS = 8;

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
  /** By the name of the record. A domain and its wildcard share it, so they take turns. */
  readonly #runs: Map<string, Promise<unknown>> = new Map();

  /** When `stop` aborts, the records stay, because the next manager may need them. */
  constructor(lego: Pick<Lego, "publish">, stop: AbortSignal) {
    this.#lego = lego;
    this.#stop = stop;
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

  async #run(domain: string, publication: Publication, { dns, ...rest }: Wish): Promise<void> {
    const [name, release] = [domain.replace(/^\*\./, ""), publication.release.signal];
    while (this.#runs.has(name) || this.#runs.size >= MAX_RUNS)
      await Promise.race(this.#runs.values());
    if (release.aborted || this.#stop.aborted) return;
    const onVisible = (): void => void (publication.state = "visible");
    const run = this.#lego
      .publish(dns, { ...rest, name, release, onVisible }, this.#stop)
      .catch((error: unknown) => {
        const { message, hint } = faultOf(error);
        publication.state = { message, hint };
      })
      .finally(() => this.#runs.delete(name));
    this.#runs.set(name, run);
  }
}
