import { hasProgram, run } from "../command.ts";
import type { Retired } from "./elements.ts";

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

  /** `newUdpPorts`: a client may have sent to such a port before it was published. */
  forget(retired: readonly Retired[], newUdpPorts: readonly string[]): void {
    if (retired.length + newUdpPorts.length === 0 || !hasProgram("conntrack")) return;
    for (const { address, mayAnswer } of retired) {
      if (!mayAnswer) this.#handshakes.add(`-p tcp --state SYN_SENT --reply-src ${address}`);
      this.#others.add(`-p udp --reply-src ${address}`);
    }
    for (const port of newUdpPorts) this.#others.add(`-p udp --orig-port-dst ${port}`);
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
