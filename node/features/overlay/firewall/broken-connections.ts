import { messageOf } from "../../../../lib/errors.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { PeerRow } from "../../../../state/overlay/rows.ts";
import { Repeated } from "../../../../io/repeated.ts";
import { hasProgram, run } from "../command.ts";
import type { Site } from "../site.ts";
import { type Due, IDLE_GRACE_MS, LostMachines } from "./lost-machines.ts";
import { endsOf, nudge } from "./nudge.ts";

/** Lets programs find out that their connections with another machine are broken. */
export class BrokenConnections {
  readonly #site: Site;
  readonly #log: (line: string) => void;
  readonly #machines: LostMachines = new LostMachines();
  readonly #rounds: Repeated = new Repeated(() => this.#round());
  /** The nudges that wait until the kernel knows the dead machines, and those that can be sent. */
  readonly #noted: Due[] = [];
  readonly #due: Due[] = [];

  constructor(site: Site, log: (line: string) => void) {
    this.#site = site;
    this.#log = log;
  }

  /** Returns the subnets of the dead machines. Call `nudge` when the kernel has them. */
  update(peers: readonly PeerRow[], silent: ReadonlySet<NodeId>): readonly string[] {
    this.#noted.push(...this.#machines.update(peers, silent, performance.now()));
    return this.#machines.dead;
  }

  /** Works in the background. */
  nudge(): void {
    if (this.#noted.length === 0) return;
    this.#due.push(...this.#noted.splice(0));
    void this.#rounds.now();
  }

  close(): void {
    this.#rounds.stop();
  }

  async #round(): Promise<number> {
    const due = [...this.#due.splice(0), ...this.#machines.takeDue(performance.now())];
    if (due.length > 0 && hasProgram("conntrack"))
      await this.#send(due).catch((error: unknown) =>
        this.#log(`Connections to a lost machine may hang: ${messageOf(error)}`),
      );
    return Math.min(IDLE_GRACE_MS, Math.max(0, this.#machines.nextAtMs - performance.now()));
  }

  async #send(due: readonly Due[]): Promise<void> {
    const listing = await run("conntrack", ["-L", "-f", "ipv4", "-p", "tcp"]);
    const bySubnet = Map.groupBy(due, ({ subnet }) => subnet);
    const ends = endsOf(listing, this.#site).filter(({ farSubnet, isBusy }) =>
      bySubnet.get(farSubnet)?.some(({ sparesIdle }) => isBusy || !sparesIdle),
    );
    await nudge(this.#site, ends);
  }
}
