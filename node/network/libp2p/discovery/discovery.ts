import { networkInterfaces } from "node:os";
import { performance } from "node:perf_hooks";
import type { PrivateKey } from "@libp2p/interface";
import { backoffMs } from "../../../../lib/backoff.ts";
import type { NodeId } from "../../../../state/ids.ts";
import {
  isLoopback,
  labelOf,
  readAnnouncement,
  serviceOf,
  timeOf,
  writeAnnouncement,
} from "./announcement.ts";
import { decodePacket, encodeAnswer, encodeQuestions } from "./mdns.ts";
import { linksOf, Multicast } from "./multicast.ts";
import type { Limits } from "../network-limits.ts";

export interface DiscoveryInit {
  readonly key: PrivateKey;
  readonly self: NodeId;
  readonly clusterId: string;
  readonly limits: Limits;
  /** The addresses at which this node listens now. */
  readonly addresses: () => readonly string[];
  /** The members to which this node should be connected but is not. */
  readonly missing: () => readonly NodeId[];
  readonly isMissing: (peer: NodeId) => boolean;
  /** Called when a member has announced these addresses. They may be out of date. */
  readonly onHeard: (peer: NodeId, addresses: readonly string[]) => void;
  readonly log: (line: string) => void;
}

/** The last announcement of a member. */
interface Heard {
  /** When the member wrote it, by its own clock. */
  readonly atMs: number;
  readonly heardAtMs: number;
}

/**
 * Finds members on the local networks through multicast DNS, even if their addresses have changed.
 * Each member announces its addresses when it starts, when they change, and when another member
 * asks for them. Otherwise it sends nothing.
 */
export class Discovery {
  readonly #init: DiscoveryInit;
  readonly #service: string;
  readonly #label: string;
  readonly #multicast: Multicast;
  /** All members except this one, by their DNS labels. */
  #byLabel: ReadonlyMap<string, NodeId> = new Map();
  readonly #labels = new Map<NodeId, string>();
  readonly #heard = new Map<NodeId, Heard>();
  /** The missing members that this node already asks for, or is about to ask for. */
  #asked: Set<NodeId> = new Set();
  #askInMs: number;
  #ask: NodeJS.Timeout | null = null;
  #look: NodeJS.Timeout | null = null;
  #answer: NodeJS.Timeout | null = null;
  #answeredAtMs = -Infinity;
  #addresses: readonly string[] = [];
  #announcement: Uint8Array | null = null;
  #checks = { sinceMs: -Infinity, count: 0 };
  #problem: string | null = null;
  #isClosed = false;

  constructor(init: DiscoveryInit) {
    this.#init = init;
    this.#service = serviceOf(init.clusterId);
    this.#label = labelOf(init.clusterId, init.self);
    this.#askInMs = init.limits.askFirstMs;
    this.#multicast = new Multicast((packet, isLocal) => this.#onPacket(packet, isLocal));
  }

  start(): void {
    void this.#lookAround();
  }

  /** Sets the members. Announcements of other nodes are ignored. */
  admit(members: ReadonlySet<NodeId>): void {
    const { self, clusterId } = this.#init;
    const byLabel = new Map<string, NodeId>();
    for (const id of members) {
      const label = this.#labels.get(id) ?? labelOf(clusterId, id);
      this.#labels.set(id, label);
      if (id !== self) byLabel.set(label, id);
    }
    for (const id of this.#labels.keys()) {
      if (members.has(id)) continue;
      this.#labels.delete(id);
      this.#heard.delete(id);
    }
    this.#byLabel = byLabel;
  }

  /**
   * Called when a member may have gone missing. If one has, this node asks for it soon, and then at
   * growing intervals.
   */
  askSoon(): void {
    const missing = this.#init.missing();
    if (this.#isClosed || missing.every((id) => this.#asked.has(id))) return;
    this.#asked = new Set(missing);
    this.#askInMs = this.#paceMs(this.#init.limits.askFirstMs, 1);
    this.#askLater();
  }

  /** A wait that grows with the cluster. `weight`: in multiples of `askPerMemberMs`. */
  #paceMs(leastMs: number, weight: number): number {
    const { askPerMemberMs, crowdedMs } = this.#init.limits;
    return Math.max(leastMs, Math.min(weight * askPerMemberMs * this.#byLabel.size, crowdedMs));
  }

  /** Called when a member is connected. If it goes missing again, this node asks for it soon. */
  found(peer: NodeId): void {
    this.#asked.delete(peer);
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of [this.#ask, this.#look, this.#answer])
      if (timer !== null) clearTimeout(timer);
    this.#multicast.close();
  }

  /**
   * Announces this machine's addresses if they have changed, and plans the next check. Network
   * interfaces may appear and disappear at any time.
   */
  async #lookAround(): Promise<void> {
    const { key, clusterId, limits, log } = this.#init;
    const all = this.#init.addresses();
    const others = all.filter((address) => !isLoopback(address));
    const addresses = others.length > 0 ? others : all;
    const problem = await this.#multicast.use(linksOf(addresses, networkInterfaces()));
    if (problem !== null && problem !== this.#problem)
      log(`Cannot look for other nodes on the local network: ${problem}`);
    this.#problem = problem;
    if (addresses.join() !== this.#addresses.join()) {
      this.#addresses = addresses;
      const texts = await writeAnnouncement(key, clusterId, { atMs: Date.now(), addresses });
      this.#announcement = encodeAnswer(this.#service, this.#label, texts);
      this.#announce();
      // Announce the addresses once more, because a packet may be lost.
      this.#answerSoon();
    }
    if (!this.#isClosed) this.#look = setTimeout(() => void this.#lookAround(), limits.lookMs);
  }

  #announce(): void {
    this.#answeredAtMs = performance.now();
    if (this.#announcement !== null && !this.#isClosed) this.#multicast.send(this.#announcement);
  }

  /**
   * Announces this node after a short random time, and at most once per interval, because one
   * answer serves all nodes that ask.
   */
  #answerSoon(): void {
    if (this.#isClosed || this.#answer !== null) return;
    const { answerAfterMs, answerEveryMs } = this.#init.limits;
    const waitMs = this.#answeredAtMs + this.#paceMs(answerEveryMs, 3) - performance.now();
    this.#answer = setTimeout(
      () => {
        this.#answer = null;
        this.#announce();
      },
      Math.max(waitMs, answerAfterMs * (0.2 + Math.random())),
    );
  }

  #askLater(): void {
    const { askLastMs } = this.#init.limits;
    if (this.#ask !== null) clearTimeout(this.#ask);
    const waitMs = this.#askInMs * (0.5 + Math.random());
    this.#askInMs = backoffMs(this.#askInMs, 1, askLastMs);
    this.#ask = setTimeout(() => {
      this.#ask = null;
      const missing = this.#init.missing();
      this.#asked = new Set(missing);
      if (missing.length === 0) return;
      this.#question(missing);
      this.#askLater();
    }, waitMs);
  }

  /**
   * Asks for as many missing members as fit into one packet. Begins at a random one, so that all of
   * them get their turn.
   */
  #question(missing: readonly NodeId[]): void {
    const { askPerPacket } = this.#init.limits;
    const from = Math.floor(Math.random() * missing.length);
    const some = [...missing.slice(from), ...missing.slice(0, from)].slice(0, askPerPacket);
    const labels = some.flatMap((id) => this.#labels.get(id) ?? []);
    if (labels.length > 0) this.#multicast.send(encodeQuestions(this.#service, labels));
  }

  #onPacket(bytes: Uint8Array, isLocal: boolean): void {
    const packet = this.#isClosed ? null : decodePacket(this.#service, bytes);
    if (packet === null) return;
    if (packet.questions.includes(this.#label)) this.#answerSoon();
    for (const { label, texts } of packet.answers) {
      const member = this.#byLabel.get(label);
      // A node needs only a few members of a large cluster, and asks for one when it does.
      if (member === undefined || !this.#init.isMissing(member)) continue;
      if (this.#mayCheck(member, texts)) void this.#check(member, texts, isLocal);
    }
  }

  /**
   * Whether to check the signature of an announcement. Repeated announcements are not checked, and
   * the number of checks per second is limited. Otherwise other machines could keep this node busy.
   */
  #mayCheck(member: NodeId, texts: readonly string[]): boolean {
    const { limits } = this.#init;
    const nowMs = performance.now();
    const last = this.#heard.get(member);
    const sinceMs = nowMs - (last?.heardAtMs ?? -Infinity);
    const saidAtMs = timeOf(texts);
    if (saidAtMs === last?.atMs && sinceMs < limits.repeatMs) return false;
    // The member has sent a newer announcement since, so this is probably a replay by another
    // machine. After `forgetMs`, older announcements are accepted again, because the member's clock
    // may have been set back.
    if (last !== undefined && saidAtMs < last.atMs && sinceMs < limits.forgetMs) return false;
    if (nowMs - this.#checks.sinceMs >= 1_000) this.#checks = { sinceMs: nowMs, count: 0 };
    this.#checks.count += 1;
    return this.#checks.count <= limits.checksPerSecond;
  }

  async #check(member: NodeId, texts: readonly string[], isLocal: boolean): Promise<void> {
    const { clusterId, onHeard } = this.#init;
    const said = await readAnnouncement(member, clusterId, texts);
    if (said === null || this.#isClosed || !this.#labels.has(member)) return;
    this.#heard.set(member, { atMs: said.atMs, heardAtMs: performance.now() });
    const dialable = said.addresses.filter((address) => isLocal || !isLoopback(address));
    if (dialable.length > 0) onHeard(member, dialable);
  }
}
