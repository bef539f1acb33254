import type { Finding } from "../../../contract/doctor.ts";
import { within } from "../../../io/waits.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import type { ProxyReport } from "./proxy.ts";

/** A check rests a multiple of its own duration. It hurries only to see a closed port open. */
const REST = { leastMs: 1_500, mostMs: 15_000, open: 100, closed: 10 } as const;
const WAIT_MS = { usual: 500, news: 8_000 } as const;

/** The ports of the ingress that a firewall of this machine closes to every sender. */
export type ClosedPorts = (
  settings: IngressSettings,
) => Promise<readonly (Finding & { readonly ports: readonly number[] })[]>;

/** Adds to a proxy's report what the firewall's rules say. NAT would mislead a trial connection. */
export class FirewallCheck {
  readonly #read: ClosedPorts;
  #closed: Awaited<ReturnType<ClosedPorts>> = [];
  #reading: Promise<void> = Promise.resolve();
  #dueAtMs = 0;

  constructor(read: ClosedPorts) {
    this.#read = read;
  }

  async amend(
    report: ProxyReport,
    settings: IngressSettings | null,
    hasNews: boolean,
  ): Promise<ProxyReport> {
    if (settings === null || report.problem !== null) return report;
    if (hasNews || performance.now() >= this.#dueAtMs) {
      this.#dueAtMs = Infinity;
      this.#reading = this.#reading.then(() => this.#check(settings));
    }
    await within(this.#reading, hasNews ? WAIT_MS.news : WAIT_MS.usual);
    if (this.#closed.length === 0) return report;
    const message = this.#closed.map((each) => each.message).join(". ");
    const hint = `On that node, run \`${this.#closed.map(({ fix }) => fix).join(" && ")}\` as root.`;
    const problem = { code: "port-blocked", message, hint } as const;
    // Without the port for HTTP, clients still reach every domain.
    const isCut = this.#closed.some(({ ports }) => ports.includes(settings.httpsPort));
    return isCut ? { ...report, problem } : { ...report, shortage: problem };
  }

  async #check(settings: IngressSettings): Promise<void> {
    const startMs = performance.now();
    // A table may vanish while it is read. `orch doctor` reports a failure that lasts.
    this.#closed = await this.#read(settings).catch(() => this.#closed);
    const factor = this.#closed.length === 0 ? REST.open : REST.closed;
    const restMs = Math.max(REST.leastMs, (performance.now() - startMs) * factor);
    this.#dueAtMs = performance.now() + Math.min(REST.mostMs, restMs);
  }
}
