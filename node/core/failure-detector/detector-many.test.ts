import { describe, expect, it } from "vitest";
import { Prng } from "../../../lib/prng.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import { OBSERVERS_ENOUGH, SESSION_BEAT_MS, SESSION_SILENT_MS, TICK_MS } from "../timing.ts";
import { connectList } from "../membership/connection-plan.ts";
import type { Member, NodeMessage } from "../message.ts";
import { MemberList } from "../membership/member-list.ts";
import { neighboursOf } from "../membership/rings.ts";
import { isDetectorMessage, FailureDetector } from "./detector.ts";

const START = 1_000_000;
const COUNT = 40;
const IDS = Array.from({ length: COUNT }, (_, i) => idOf(`n${i}`));
const MEMBERS = IDS.map((id, i): Member => ({
  id,
  raftId: i + 1,
  name: "",
  addresses: [],
  holdsLog: i < 5,
  votes: i < 5,
}));
const HOLDERS = IDS.slice(0, 5);
/** The manager, which never fails in these tests. */
const MANAGER = IDS[0] ?? idOf("n0");

interface OnItsWay {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly message: NodeMessage | null;
}

/**
 * A cluster that is too large for a full mesh. A message takes one tick.
 */
class Crowd {
  readonly #watches: ReadonlyMap<NodeId, FailureDetector>;
  readonly #links: ReadonlySet<string>;
  readonly #prng = new Prng(7);
  readonly #managerHeardMs = new Map(IDS.map((id) => [id, START]));
  #onItsWay: OnItsWay[] = [];
  now = START;
  lossPerMille = 0;
  /**
   * Nodes that have failed (`dead`), that receive nothing (`deaf`), and that can't send (`mute`).
   */
  readonly dead = new Set<NodeId>();
  readonly deaf = new Set<NodeId>();
  readonly mute = new Set<NodeId>();
  /** All nodes about which any log holder ever had a suspicion. */
  readonly accused = new Set<NodeId>();
  /** The largest number of suspicions about one node at one time. */
  mostAtOnce = 0;
  /** How many messages each node received, not counting probes and their replies. */
  readonly toHolders = new Map<NodeId, number>();

  constructor() {
    const links = new Set<string>();
    for (const { id } of MEMBERS) {
      for (const other of connectList(id, MEMBERS)) {
        links.add(`${id}>${other.id}`).add(`${other.id}>${id}`);
      }
    }
    this.#links = links;
    this.#watches = new Map(IDS.map((id) => [id, this.#watchOf(id)]));
  }

  #watchOf(id: NodeId): FailureDetector {
    const memberList = new MemberList({
      clusterId: "test",
      node: id,
      raftId: 1,
      peers: [],
      joinSecret: "",
      memberSecret: "bWVtYmVy",
    });
    memberList.learn(MEMBERS, 1, START);
    return new FailureDetector(id, memberList, (to, message) => this.#send(id, to, message), START);
  }

  #send(from: NodeId, to: NodeId, message: NodeMessage | null): void {
    if (this.mute.has(from) || this.dead.has(from)) return;
    if (to !== from && !this.#links.has(`${from}>${to}`)) return;
    this.#onItsWay.push({ from, to, message });
  }

  pass(ms: number): void {
    for (const endMs = this.now + ms; this.now < endMs;) {
      this.now += TICK_MS;
      if (this.now % SESSION_BEAT_MS === 0) for (const id of IDS) this.#send(MANAGER, id, null);
      for (const message of this.#onItsWay.splice(0)) this.#arrives(message);
      for (const [id, watch] of this.#watches) {
        if (this.dead.has(id)) continue;
        const heardMs = id === MANAGER ? this.now : (this.#managerHeardMs.get(id) ?? 0);
        watch.tick(this.now - heardMs <= SESSION_SILENT_MS, this.now);
      }
      for (const id of IDS) {
        const count = this.suspectedBy(id).size;
        if (count > 0) this.accused.add(id);
        this.mostAtOnce = Math.max(this.mostAtOnce, count);
      }
    }
  }

  #arrives({ from, to, message }: OnItsWay): void {
    const watch = this.#watches.get(to);
    if (watch === undefined || this.dead.has(to) || this.deaf.has(to)) return;
    if (from !== to && this.#prng.chance(this.lossPerMille)) return;
    if (from === MANAGER) this.#managerHeardMs.set(to, this.now);
    if (from !== to) watch.heard(from, this.now);
    if (message === null || !isDetectorMessage(message)) return;
    if (message.kind !== "probe" && message.kind !== "probe-reply") {
      this.toHolders.set(to, (this.toHolders.get(to) ?? 0) + 1);
    }
    watch.message(from, message, this.now);
  }

  /** Ends a node's process, which breaks its streams. */
  kill(...ids: readonly NodeId[]): void {
    for (const id of ids) this.dead.add(id);
    for (const [other, watch] of this.#watches) {
      for (const id of ids) {
        if (this.#links.has(`${id}>${other}`)) watch.peerLost(id, this.now);
      }
    }
  }

  /** The observers that have a suspicion about a node, as far as any log holder knows. */
  suspectedBy(node: NodeId): Set<NodeId> {
    const suspicions = HOLDERS.filter((holder) => !this.dead.has(holder)).flatMap(
      (holder) => this.#watches.get(holder)?.suspicionsOf(node, this.now) ?? [],
    );
    return new Set(suspicions.map(({ observer }) => observer));
  }

  /**
   * The number of `node`'s observers and the number of their suspicions, as `holder` counts them.
   */
  of(holder: NodeId, node: NodeId): { observers: number; suspicions: number } {
    const seen = this.#watches.get(holder)?.tallyOf(node, () => true, this.now);
    return { observers: seen?.observers ?? 0, suspicions: seen?.suspicions.length ?? 0 };
  }
}

describe("many nodes that observe each other", () => {
  it("raise no suspicions while all nodes are up", () => {
    const crowd = new Crowd();
    crowd.pass(60_000);
    expect(crowd.accused.size).toBe(0);
  });

  it("never raise two suspicions about a healthy node at the same time, even if one message in twenty is lost", () => {
    const crowd = new Crowd();
    crowd.lossPerMille = 50;
    crowd.pass(300_000);
    // Sometimes an observer misses three replies in a row, and then also the answers of both nodes
    // that it asked for help. It then raises a false suspicion, but withdraws it within seconds.
    expect(crowd.mostAtOnce).toBeLessThan(2);
    expect(crowd.accused.size).toBeLessThan(COUNT / 4);
  });

  it("tell every log holder about a failed node within half a second", () => {
    const crowd = new Crowd();
    crowd.pass(5000);
    const fallen = IDS[20] ?? MANAGER;
    crowd.kill(fallen);
    crowd.pass(500);
    const { observers } = neighboursOf(fallen, IDS);
    for (const holder of HOLDERS) {
      expect(crowd.of(holder, fallen)).toEqual({
        observers: observers.length,
        suspicions: observers.length,
      });
    }
    expect([...crowd.accused]).toEqual([fallen]);
  });

  it("report a silent node within four seconds, and no other", () => {
    const crowd = new Crowd();
    crowd.pass(5000);
    const silent = IDS[33] ?? MANAGER;
    crowd.deaf.add(silent);
    crowd.mute.add(silent);
    crowd.pass(4000);
    for (const holder of HOLDERS) {
      const { observers, suspicions } = crowd.of(holder, silent);
      expect(suspicions).toBe(observers);
    }
    crowd.pass(60_000);
    expect([...crowd.accused]).toEqual([silent]);
  });

  it("are not reported by a node that can send but receives nothing", () => {
    for (const i of [2, 11, 27, 39]) {
      const crowd = new Crowd();
      crowd.pass(5000);
      const deaf = IDS[i] ?? MANAGER;
      crowd.deaf.add(deaf);
      crowd.pass(60_000);
      // Observers report the deaf node itself, because it answers no probes.
      expect([...crowd.accused]).toEqual([deaf]);
    }
  });

  it("report each node when a quarter fails at once, with few messages to any log holder", () => {
    const crowd = new Crowd();
    crowd.pass(5000);
    const fallen = IDS.filter((_, i) => i % 4 === 3);
    crowd.kill(...fallen);
    crowd.toHolders.clear();
    crowd.pass(1000);
    for (const node of fallen) {
      const { observers, suspicions } = crowd.of(MANAGER, node);
      expect(suspicions).toBe(observers);
      expect(suspicions).toBeGreaterThanOrEqual(OBSERVERS_ENOUGH);
    }
    expect(crowd.accused).toEqual(new Set(fallen));
    crowd.toHolders.clear();
    crowd.pass(600_000);
    crowd.toHolders.clear();
    crowd.pass(60_000);
    // Twice a minute, each observer repeats its suspicions and asks two nodes to probe each failed
    // subject.
    const most = Math.max(...crowd.toHolders.values());
    expect(most).toBeLessThan(COUNT * 2 * 4);
    expect(crowd.accused).toEqual(new Set(fallen));
  });
});
