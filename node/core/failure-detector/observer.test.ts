import { describe, expect, it } from "vitest";
import type { NodeId } from "../../../state/ids.ts";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { ObserverBench, SELF } from "../../../test/fixtures/observer-bench.ts";
import {
  SUSPICION_MAX_MS,
  SUSPICION_MS,
  INDIRECT_PROBE_MS,
  INDIRECT_PROBES,
  NEW_SUBJECT_ASK_MS,
  PROBE_MS,
  PROBE_RTT_MS,
  PROBE_SILENT_MS,
  RINGS,
  TICK_MS,
} from "../timing.ts";

const [A, B, C] = [idOf("a"), idOf("b"), idOf("c")];
const [D, E, F] = [idOf("d"), idOf("e"), idOf("f")];

describe("an observer", () => {
  it("in a large cluster seldom asks about a new subject, and as usual once it was heard", () => {
    const s = new ObserverBench([A, B], [C]);
    const askedIn = (ms: number): number => {
      s.clear();
      s.pass(ms);
      return s.of("probe-indirect").filter(({ to }) => to === C).length;
    };
    s.isLarge = true;
    s.mute.add(A);
    s.says.set(C, true);
    expect(askedIn(4 * NEW_SUBJECT_ASK_MS)).toBe(4);
    s.observer.heard(A, s.now);
    s.pass(PROBE_SILENT_MS);
    expect(askedIn(10 * PROBE_MS)).toBe(10);
  });

  it("probes each subject once a second", () => {
    const s = new ObserverBench([A, B], []);
    s.pass(10 * PROBE_MS);
    for (const subject of [A, B]) {
      const times = s.of("probe").flatMap(({ to, atMs }) => (to === subject ? [atMs] : []));
      expect(times).toHaveLength(10);
      expect(times.every((atMs, i) => i === 0 || atMs - (times[i - 1] ?? 0) === PROBE_MS)).toBe(
        true,
      );
    }
  });

  it("probes a subject that keeps talking only for the round trip time, until it stops", () => {
    const s = new ObserverBench([A], []);
    for (let ms = 0; ms < 2.5 * PROBE_RTT_MS; ms += PROBE_MS / 2) {
      s.pass(PROBE_MS / 2);
      s.hear(A, { kind: "probe", n: ms });
    }
    expect(s.of("probe")).toHaveLength(3);
    s.pass(PROBE_MS);
    expect(s.of("probe")).toHaveLength(4);
  });

  it("replies to every probe", () => {
    const s = new ObserverBench([], []);
    s.hear(D, { kind: "probe", n: 7 });
    expect(s.sent).toMatchObject([{ to: D, message: { kind: "probe-reply", n: 7 } }]);
  });

  it("smooths round trip times, so that a new one counts only one eighth", () => {
    const s = new ObserverBench([A], []);
    expect(s.observer.rttMs(A)).toBeNull();
    expect(s.observer.rttMs(B)).toBeNull();
    s.delayMs = 2 * TICK_MS;
    s.pass(PROBE_MS);
    expect(s.observer.rttMs(A)).toBe(200);
    s.delayMs = 6 * TICK_MS;
    s.pass(PROBE_MS);
    expect(s.observer.rttMs(A)).toBe(250);
  });

  it("measures the reply to its last probe, once", () => {
    const s = new ObserverBench([A], []);
    s.mute.add(A);
    s.pass(TICK_MS);
    const [first] = s.of("probe");
    s.pass(PROBE_MS);
    const last = s.of("probe").at(-1);
    s.hear(A, { kind: "probe-reply", n: first?.message.n ?? 0 });
    expect(s.observer.rttMs(A)).toBeNull();
    s.hear(B, { kind: "probe-reply", n: last?.message.n ?? 0 });
    expect(s.observer.rttMs(A)).toBeNull();
    s.hear(A, { kind: "probe-reply", n: last?.message.n ?? 0 }, s.now + 40);
    s.hear(A, { kind: "probe-reply", n: last?.message.n ?? 0 }, s.now + 900);
    expect(s.observer.rttMs(A)).toBe(40);
  });

  it("sends no suspicions while all is well, except an empty list to log holders that reconnected", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.pass(20_000);
    expect(s.of("probe-indirect")).toEqual([]);
    expect(s.of("alerts").map(({ to }) => to)).toEqual([C, D]);
    s.clear();
    s.observer.peerLost(C, s.now);
    s.observer.peerUp(C, s.now);
    s.pass(1000);
    // C may still have suspicions from an earlier process of this node. The empty list clears them.
    expect(s.of("alerts")).toMatchObject([{ to: C, message: { alerts: [] } }]);
  });
});

/** Returns the nodes that were asked to probe A, in one list for each request. */
function asked(s: ObserverBench): NodeId[][] {
  const questions = s.of("probe-indirect").filter(({ message }) => message.subject === A);
  const numbers = new Set(questions.map(({ message }) => message.n));
  return [...numbers].map((n) =>
    questions.filter(({ message }) => message.n === n).map(({ to }) => to),
  );
}

describe("the nodes that are asked to probe a missing subject", () => {
  it("are none before three seconds of silence", () => {
    const s = new ObserverBench([A, B], [C, D, E]);
    s.mute.add(A);
    s.pass(PROBE_SILENT_MS - TICK_MS);
    expect(asked(s)).toEqual([]);
    s.pass(TICK_MS);
    expect(asked(s)).toHaveLength(1);
    expect(asked(s)[0]).toHaveLength(INDIRECT_PROBES);
  });

  it("are log holders first, never the observer or the subject, and different ones each time", () => {
    const s = new ObserverBench([A, B], [SELF, A, C, D, E]);
    s.mute.add(A);
    s.pass(60_000);
    const questions = asked(s);
    expect(new Set(questions.flat())).toEqual(new Set([C, D, E]));
    expect(questions.every((helpers) => new Set(helpers).size === INDIRECT_PROBES)).toBe(true);
  });

  it("are different ones each time, however many subjects are probed in between", () => {
    for (let count = 1; count <= RINGS; count++) {
      const others = Array.from({ length: count - 1 }, (_, i) => idOf(`other-${i}`));
      const s = new ObserverBench([A, ...others], [C, D, E]);
      s.mute.add(A);
      s.pass(PROBE_SILENT_MS + 3 * SUSPICION_MS);
      const [first, second, third] = asked(s).map((helpers) => helpers.toSorted().join());
      expect(new Set([first, second, third]).size).toBe(3);
    }
  });

  it("are other subjects if there are too few log holders", () => {
    const s = new ObserverBench([A, B, C], [D]);
    s.mute.add(A);
    s.pass(60_000);
    const questions = asked(s);
    expect(questions.every(([first]) => first === D)).toBe(true);
    expect(new Set(questions.flat())).toEqual(new Set([B, C, D]));
  });

  it("do not include a node that the observer can't reach either", () => {
    const s = new ObserverBench([A, B, C, F], [B, C, D, E]);
    s.mute.add(A);
    s.mute.add(B);
    s.observer.peerLost(D, s.now);
    s.pass(60_000);
    expect(new Set(asked(s).flat())).toEqual(new Set([C, E]));
  });

  it("are asked every second at first, and less often later", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(600_000);
    const times = s.of("probe-indirect").flatMap(({ to, atMs }) => (to === C ? [atMs] : []));
    const gaps = times.slice(1).map((atMs, i) => atMs - (times[i] ?? 0));
    expect(gaps[0]).toBe(SUSPICION_MS);
    expect(gaps.at(-1)).toBe(SUSPICION_MAX_MS);
    expect(gaps).toEqual(gaps.toSorted((a, b) => a - b));
  });
});

/** C asks this node to probe A, which does not reply. `n`: the number of this node's probe. */
function relayed(): { s: ObserverBench; n: number } {
  const s = new ObserverBench([], [C]);
  s.mute.add(A);
  s.hear(C, { kind: "probe-indirect", n: 44, subject: A });
  return { s, n: s.of("probe").at(-1)?.message.n ?? 0 };
}

describe("a probe on behalf of another observer", () => {
  it("goes to the subject, and the reply is passed on", () => {
    const { s, n } = relayed();
    expect(s.of("probe")).toMatchObject([{ to: A }]);
    s.hear(A, { kind: "probe-reply", n });
    expect(s.of("probe-indirect-reply")).toMatchObject([
      { to: C, message: { n: 44, there: true } },
    ]);
    s.hear(A, { kind: "probe-reply", n });
    s.pass(INDIRECT_PROBE_MS);
    expect(s.of("probe-indirect-reply")).toHaveLength(1);
  });

  it("fails at once if the stream to the subject is broken", () => {
    const s = new ObserverBench([], [C]);
    s.observer.peerLost(A, s.now);
    s.hear(C, { kind: "probe-indirect", n: 44, subject: A });
    expect(s.sent).toMatchObject([
      { to: C, message: { kind: "probe-indirect-reply", n: 44, there: false } },
    ]);
  });

  it("fails without a reply, while the asker still waits", () => {
    const { s } = relayed();
    s.pass(INDIRECT_PROBE_MS - TICK_MS);
    expect(s.of("probe-indirect-reply")).toMatchObject([
      { to: C, message: { n: 44, there: false } },
    ]);
  });

  it("ignores late replies, replies from other nodes, and replies to other probes", () => {
    const { s, n } = relayed();
    s.hear(B, { kind: "probe-reply", n });
    s.hear(A, { kind: "probe-reply", n: n + 1 });
    expect(s.of("probe-indirect-reply")).toEqual([]);
    s.pass(INDIRECT_PROBE_MS);
    s.hear(A, { kind: "probe-reply", n });
    expect(s.of("probe-indirect-reply").map(({ message }) => message.there)).toEqual([false]);
  });

  it("is separate from this node's own probes and round trip times", () => {
    const s = new ObserverBench([A], [C]);
    s.mute.add(A);
    s.pass(TICK_MS);
    const own = s.of("probe")[0]?.message.n ?? 0;
    s.hear(C, { kind: "probe-indirect", n: 44, subject: A });
    s.hear(A, { kind: "probe-reply", n: own }, s.now + 30);
    expect(s.of("probe-indirect-reply")).toEqual([]);
    expect(s.observer.rttMs(A)).toBe(30);
  });

  it("is sent for every observer that asks, but only a few at a time for each", () => {
    const s = new ObserverBench([], [C]);
    s.mute.add(A);
    for (let n = 0; n < 1000; n++) s.hear(C, { kind: "probe-indirect", n, subject: A });
    s.hear(D, { kind: "probe-indirect", n: 5, subject: A });
    expect(s.of("probe")).toHaveLength(RINGS + 1);
    s.pass(INDIRECT_PROBE_MS);
    expect(s.of("probe-indirect-reply")).toHaveLength(RINGS + 1);
    expect(s.of("probe-indirect-reply").filter(({ to }) => to === D)).toHaveLength(1);
    s.clear();
    // The earlier probes have ended, so C may ask again.
    s.hear(C, { kind: "probe-indirect", n: 2000, subject: A });
    expect(s.of("probe")).toHaveLength(1);
  });
});
