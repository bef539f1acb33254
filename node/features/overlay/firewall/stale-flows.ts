import { networkInterfaces } from "node:os";
import { blockText, overlap } from "../../../../lib/net/ip-range.ts";
import { serviceBlock } from "../../../../state/overlay/addresses.ts";
import { hasProgram, run } from "../command.ts";
import type { Elements, Retired } from "./elements.ts";

/** In a line of `conntrack -L`: the address and port that were called, and who answers. */
const FLOW = /dst=(\S+) sport=\d+ dport=(\d+) .*?src=(\S+)/g;
/** A task that may be alive gets this long to finish its handshakes, which spares a repeat. */
const HANDSHAKE_MS = 300;
/** The kernel ends the withholding by itself, because the node may be killed. */
const WITHHELD_S = 10;

/**
 * Deletes entries of the kernel's connection table that lead to the wrong place. The next packet of
 * such a flow gets a new target: a client whose SYN went to a dead machine is answered when it
 * repeats the SYN. The work happens in the background, because each deletion reads the whole table.
 */
export class StaleFlows {
  readonly #table: string;
  /** The addresses of tasks. Their handshakes come first, because clients wait for them. */
  readonly #handshakes: Set<string> = new Set();
  /** Filters for `conntrack`. */
  readonly #others: Set<string> = new Set();
  #isWorking = false;

  constructor(table: string) {
    this.#table = table;
  }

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

  #forgetHandshakes(retired: readonly Retired[]): void {
    for (const { address } of retired) this.#handshakes.add(address);
    if (!this.#isWorking) void this.#work();
  }

  async #work(): Promise<void> {
    this.#isWorking = true;
    for (;;) {
      while (this.#handshakes.size > 0) await this.#deleteHandshakes();
      const [filter] = this.#others;
      if (filter === undefined) break;
      this.#others.delete(filter);
      await deleteFlows(filter);
    }
    this.#isWorking = false;
  }

  /**
   * `conntrack` lists entries before it deletes them, and would break a connection whose handshake
   * ends in between. So the firewall withholds the tasks' answers meanwhile.
   */
  async #deleteHandshakes(): Promise<void> {
    const [addresses, set] = [[...this.#handshakes], `inet ${this.#table} withheld`];
    this.#handshakes.clear();
    const elements = addresses.map((address) => `${address} timeout ${WITHHELD_S}s`);
    // Clients must leave a dead machine even if this fails.
    await run("nft", [`add element ${set} { ${elements.join(", ")} }`]).catch(() => "");
    // The callers of a task's own address, such as the ingress, would get no other target.
    for (const address of addresses)
      await deleteFlows(`-p tcp --state SYN_SENT --reply-src ${address} --dst-nat`);
    await run("nft", [`flush set ${set}`]).catch(() => "");
  }
}

async function deleteFlows(filter: string): Promise<void> {
  // The program also fails if no entry matches.
  await run("conntrack", ["-D", ...filter.split(" ")]).catch(() => "");
}
