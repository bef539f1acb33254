import { describe, expect, it } from "vitest";
import { idOf } from "../../../test/fixtures/cluster.ts";
import type { NodeId } from "../../../state/ids.ts";
import { INDIRECT_PROBE_MS, PROBE_SILENT_MS, RINGS, TICK_MS } from "../timing.ts";
import type { Member, NodeMessage } from "../message.ts";
import { MemberList } from "../membership/member-list.ts";
import { neighboursOf } from "../membership/rings.ts";
import { isDetectorMessage, FailureDetector } from "./detector.ts";

const [A, B, C, D, E] = [idOf("a"), idOf("b"), idOf("c"), idOf("d"), idOf("e")];
const FIVE = [A, B, C, D, E];
const START = 1_000_000;
const EVERYONE = (): boolean => true;

/** The failure detector of the first node in `ids`. The first `holders` nodes hold the log. */
class Bench {
  readonly self: NodeId;
  readonly memberList: MemberList;
  readonly watch: FailureDetector;
  readonly sent: { readonly to: NodeId; readonly message: NodeMessage }[] = [];
  now = START;
  #index = 0;

  constructor(ids: readonly NodeId[], holders = 3) {
    this.self = ids[0] ?? A;
    this.memberList = new MemberList({
      clusterId: "test",
      node: this.self,
      raftId: 1,
      peers: [],
      joinSecret: "",
      memberSecret: "bWVtYmVy",
    });
    this.watch = new FailureDetector(
      this.self,
      this.memberList,
      (to, message) => this.sent.push({ to, message }),
      START,
    );
    this.learn(ids, holders);
  }

  learn(ids: readonly NodeId[], holders = 3, workers: readonly NodeId[] = []): void {
    this.#index += 1;
    const members = ids.map((id, i): Member => ({
      id,
      raftId: i + 1,
      name: "",
      addresses: [],
      holdsLog: i < holders,
      votes: i < holders,
      ...(workers.includes(id) && { isWorker: true }),
    }));
    this.memberList.learn(members, this.#index, this.now);
  }

  tick(): void {
    this.now += TICK_MS;
    this.watch.tick(true, this.now);
  }

  /** The node `from` sends suspicions about the nodes in `missed`. */
  says(from: NodeId, ...missed: readonly NodeId[]): void {
    const suspicions = missed.map((subject) => ({ subject, how: "silent" as const, ageMs: 0 }));
    this.watch.message(from, { kind: "alerts", alerts: suspicions, validMs: 60_000 }, this.now);
  }

  /**
   * Returns how many observers a node has according to `tallyOf`, and which of them have
   * suspicions.
   */
  of(node: NodeId, isThere: (observer: NodeId) => boolean = EVERYONE): [number, NodeId[]] {
    const { observers, suspicions } = this.watch.tallyOf(node, isThere, this.now);
    return [observers, suspicions.map(({ observer }) => observer)];
  }

  missing(node: NodeId): NodeId[] {
    return this.watch.suspicionsOf(node, this.now).map(({ observer }) => observer);
  }
}

describe("the observers that count", () => {
  it("are all other members of a small cluster", () => {
    const bench = new Bench(FIVE);
    bench.tick();
    expect(bench.of(E)).toEqual([4, []]);
    bench.says(B, E);
    bench.says(A, E);
    expect(bench.of(E)).toEqual([4, [B, A]]);
  });

  it("are up themselves", () => {
    const bench = new Bench(FIVE);
    bench.says(B, E);
    bench.says(C, E);
    expect(bench.of(E, (observer) => observer !== C && observer !== D)).toEqual([2, [B]]);
  });

  it("do not include a node that others can't reach, because it may be cut off itself", () => {
    const bench = new Bench(FIVE);
    bench.says(B, E, A, C, D);
    expect(bench.of(E)).toEqual([1, [B]]);
    bench.says(C, B);
    expect(bench.of(E)).toEqual([0, []]);
    expect(bench.missing(E)).toEqual([B]);
  });

  it("include a node that only the subject can't reach, because that is the same broken link", () => {
    const bench = new Bench(FIVE);
    bench.says(B, E);
    bench.says(E, B, C);
    expect(bench.of(E)).toEqual([4, [B]]);
    // D can't reach C either. So C may be cut off itself, and is no longer counted as an observer.
    bench.says(D, C);
    expect(bench.of(E)).toEqual([3, [B]]);
  });

  it("are the previous nodes on the rings in a large cluster", () => {
    const many = Array.from({ length: 60 }, (_, i) => idOf(String(i)));
    const bench = new Bench(many);
    const node = many[7] ?? A;
    const { observers } = neighboursOf(node, many);
    for (const id of many) if (id !== node) bench.says(id, node);
    const [count, missing] = bench.of(node);
    expect([count, missing.length]).toEqual([observers.length, observers.length]);
    expect(new Set(missing)).toEqual(new Set(observers));
    expect(new Set(bench.missing(node))).toEqual(new Set(observers));
  });
});

describe("a message from a member", () => {
  it("counts only while the sender is in the member list", () => {
    const bench = new Bench(FIVE);
    bench.says(idOf("x"), E);
    expect(bench.missing(E)).toEqual([]);
    bench.learn([...FIVE, idOf("x")]);
    bench.says(idOf("x"), E);
    expect(bench.missing(E)).toEqual([idOf("x")]);
    bench.learn(FIVE);
    bench.tick();
    expect(bench.missing(E)).toEqual([]);
  });

  it("is answered, but a message from a node that is not a member is ignored", () => {
    const bench = new Bench(FIVE);
    bench.watch.message(idOf("x"), { kind: "probe-indirect", n: 1, subject: A }, START);
    bench.watch.message(idOf("x"), { kind: "probe", n: 1 }, START);
    expect(bench.sent).toEqual([]);
    bench.watch.message(B, { kind: "probe", n: 1 }, START);
    expect(bench.sent).toEqual([{ to: B, message: { kind: "probe-reply", n: 1 } }]);
  });

  it("counts only for the subjects of its sender", () => {
    const many = Array.from({ length: 200 }, (_, i) => idOf(String(i)));
    const bench = new Bench(many);
    const liar = many[3] ?? A;
    bench.says(liar, ...many, idOf("nobody"));
    const { subjects } = neighboursOf(liar, many);
    const accused = many.filter((node) => bench.missing(node).length > 0);
    expect(new Set(accused)).toEqual(new Set(subjects));
    expect(accused.length).toBeLessThanOrEqual(RINGS);
    expect(bench.missing(idOf("nobody"))).toEqual([]);
  });
});

describe("a node as an observer", () => {
  it("reports a silent member to all log holders, including itself", () => {
    const bench = new Bench(FIVE, 2);
    for (let ms = 0; ms < PROBE_SILENT_MS + INDIRECT_PROBE_MS + 3 * TICK_MS; ms += TICK_MS) {
      for (const id of [B, C, D]) bench.watch.heard(id, bench.now);
      bench.tick();
    }
    const told = bench.sent.filter(
      ({ message }) => message.kind === "alerts" && message.alerts.length > 0,
    );
    expect(told.map(({ to }) => to)).toEqual([A, B]);
    for (const { to, message } of told) {
      if (to === A && isDetectorMessage(message)) bench.watch.message(A, message, bench.now);
    }
    expect(bench.of(E)).toEqual([4, [A]]);
  });

  it("knows which streams are broken, and forgets removed members", () => {
    const bench = new Bench(FIVE);
    bench.tick();
    bench.watch.peerLost(B, START);
    bench.watch.peerLost(C, START);
    bench.watch.peerLost(C, START + 500);
    bench.watch.peerLost(D, START);
    bench.watch.peerUp(D, START + 600);
    expect([...bench.watch.lost]).toEqual([
      [B, START],
      [C, START],
    ]);
    bench.learn([A, C, D, E]);
    bench.tick();
    expect([...bench.watch.lost.keys()]).toEqual([C]);
  });

  it("probes new members from the next tick on, and removed ones no longer", () => {
    const bench = new Bench([A, B]);
    bench.tick();
    bench.learn([A, C]);
    bench.sent.length = 0;
    bench.tick();
    expect(bench.sent.flatMap(({ to, message }) => (message.kind === "probe" ? [to] : []))).toEqual(
      [C],
    );
  });
});

describe("a node that cannot be dialled", () => {
  it("is told so at once and after it reconnects, and is told when it can be dialled again", () => {
    const bench = new Bench(FIVE);
    bench.watch.dialable(B, false);
    bench.watch.peerUp(B, bench.now);
    bench.watch.peerUp(C, bench.now);
    expect([B, C].map((id) => bench.watch.isUndialable(id))).toEqual([true, false]);
    bench.watch.dialable(B, true);
    bench.watch.peerUp(B, bench.now);
    expect(bench.watch.isUndialable(B)).toBe(false);
    expect(bench.sent.map(({ to, message }) => [to, message])).toEqual([
      [B, { kind: "undialable", undialable: true }],
      [B, { kind: "undialable", undialable: true }],
      [B, { kind: "undialable", undialable: false }],
    ]);
  });

  it("knows this about itself when half of the other log holders say so", () => {
    const bench = new Bench(FIVE, 4);
    const hear = (from: NodeId, undialable: boolean): boolean => {
      bench.watch.message(from, { kind: "undialable", undialable }, bench.now);
      return bench.watch.isUndialable(A);
    };
    // The first two messages are ignored, because E holds no log and x is not a member.
    expect([hear(E, true), hear(idOf("x"), true), hear(B, true), hear(C, true)]).toEqual([
      false,
      false,
      false,
      true,
    ]);
    expect(hear(B, false)).toBe(false);
  });

  it("is forgotten when it is removed", () => {
    const bench = new Bench(FIVE);
    bench.watch.dialable(B, false);
    bench.learn([A, C, D, E]);
    bench.tick();
    bench.learn(FIVE);
    bench.tick();
    expect(bench.watch.isUndialable(B)).toBe(false);
  });
});

function afterWorkersSpoke(): Bench {
  const bench = new Bench(FIVE);
  bench.learn(FIVE, 1, [C, D]);
  for (const worker of [C, D]) bench.says(worker, ...FIVE);
  return bench;
}

describe("the word of workers", () => {
  it("alone makes no node suspect, and discredits no observer", () => {
    const bench = afterWorkersSpoke();
    expect([bench.of(E), bench.missing(E)]).toEqual([[4, []], []]);
  });

  it("counts when a full member has lost the node too", () => {
    const [told, broken] = [afterWorkersSpoke(), afterWorkersSpoke()];
    told.says(B, E);
    expect(told.of(E)).toEqual([4, [C, D, B]]);
    broken.watch.peerLost(E, broken.now);
    expect(broken.of(E)).toEqual([4, [C, D]]);
  });

  it("has only their own subjects probed", () => {
    const ids = Array.from({ length: 30 }, (_, i) => idOf(`n${i}`));
    const bench = new Bench(ids);
    const worker = idOf("n9");
    bench.learn(ids, 3, [worker]);
    for (const [n, subject] of ids.entries())
      bench.watch.message(worker, { kind: "probe-indirect", n, subject }, bench.now);
    const probed = bench.sent.map(({ to }) => to);
    expect(probed.toSorted()).toEqual(neighboursOf(worker, ids).subjects.toSorted());
  });
});
