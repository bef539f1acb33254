import { networkInterfaces } from "node:os";
import { blockText, overlap } from "../../../../lib/ip-range.ts";
import { serviceBlock } from "../../../../state/overlay/addresses.ts";
import { hasProgram, run } from "../command.ts";
import type { Elements, Retired } from "./elements.ts";

/** In a line of `conntrack -L`: the address and port that were called, and who answers. */
const FLOW = /dst=(\S+) sport=\d+ dport=(\d+) .*?src=(\S+)/g;
/**
 * `conntrack` lists entries before it deletes them, and so breaks a connection whose handshake ends
 * in between. A task that may be alive gets this long to finish its handshakes first.
 */
const HANDSHAKE_MS = 300;

/**
 * Deletes entries of the kernel's connection table that lead to the wrong place. The next packet of
 * such a flow gets a new target: a client whose SYN went to a dead machine is answered when it
 * repeats the SYN. The work happens in the background, because each deletion reads the whole table.
 */
export class StaleFlows {
  /** The filters for `conntrack`. Handshakes come first, because clients wait for them. */
  readonly #handshakes: Set<string> = new Set();
  readonly #others: Set<string> = new Set();
  #isWorking = false;

  /**
   * Looks at all UDP flows. One that began before its rule existed, as after a reboot, would miss
   * its task for as long as the client keeps sending.
   */
  review(range: string, elements: Elements): void {
    if (hasProgram("conntrack")) void this.#review(range, elements).catch(() => undefined);
  }

  async #review(range: string, elements: Elements): Promise<void> {
    const listing = await run("conntrack", ["-L", "-f", "ipv4", "-p", "udp"]);
    const interfaces = Object.values(networkInterfaces()).flat();
    const own = new Set(interfaces.map((each) => each?.address));
    const [services, targets] = [blockText(serviceBlock(range)), elements.targetAddresses()];
    for (const [, called, port, answering = ""] of listing.matchAll(FLOW)) {
      const isPublished = own.has(called) && elements.store.has("ports", `udp . ${port}`);
      if (!targets.has(answering) && (isPublished || overlap(`${called}/32`, services)))
        this.#others.add(`-p udp --orig-port-dst ${port} --reply-src ${answering}`);
    }
    if (!this.#isWorking) await this.#work();
  }

  forget(retired: readonly Retired[], elements: Elements): void {
    if (retired.length === 0 || !hasProgram("conntrack")) return;
    const { no = [], maybe } = Object.groupBy(retired, ({ answers }) => answers);
    for (const { address } of retired) this.#others.add(`-p udp --reply-src ${address}`);
    this.#forgetHandshakes(no);
    if (maybe === undefined) return;
    setTimeout(() => {
      const targets = elements.targetAddresses();
      this.#forgetHandshakes(maybe.filter(({ address }) => !targets.has(address)));
    }, HANDSHAKE_MS).unref();
  }

  /** Spares the callers of a task's own address, such as the ingress. They get no other target. */
  #forgetHandshakes(retired: readonly Retired[]): void {
    for (const { address } of retired)
      this.#handshakes.add(`-p tcp --state SYN_SENT --reply-src ${address} --dst-nat`);
    if (!this.#isWorking) void this.#work();
  }

  async #work(): Promise<void> {
    this.#isWorking = true;
    for (;;) {
      const queue = this.#handshakes.size > 0 ? this.#handshakes : this.#others;
      const [filter] = queue;
      if (filter === undefined) break;
      queue.delete(filter);
      // The program also fails if no entry matches.
      await run("conntrack", ["-D", ...filter.split(" ")]).catch(() => "");
    }
    this.#isWorking = false;
  }
}
