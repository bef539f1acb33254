import { describe, expect, it } from "vitest";
import { idOf } from "../../../test/fixtures/cluster.ts";
import { ObserverBench, SELF, START_MS } from "../../../test/fixtures/observer-bench.ts";
import {
  SUSPICION_MAX_MS,
  SUSPICION_MS,
  SUSPICION_VALID,
  INDIRECT_PROBE_MS,
  INDIRECT_PROBES,
  PROBE_MS,
  PROBE_SILENT_MS,
  SESSION_BROKEN_MS,
  STALL_MS,
  TICK_MS,
} from "../timing.ts";

const [A, B, C] = [idOf("a"), idOf("b"), idOf("c")];
const [D, E, F] = [idOf("d"), idOf("e"), idOf("f")];

/** How long it takes until an observer asks others to probe a silent subject, plus one tick. */
const MISSED_MS = PROBE_SILENT_MS + TICK_MS;
/**
 * How long it takes until an observer raises a suspicion about a silent subject, because the
 * indirect probes have failed too.
 */
const GIVEN_UP_MS = MISSED_MS + INDIRECT_PROBE_MS + TICK_MS;

describe("a suspicion", () => {
  it("is raised at once if the stream broke and no other node reaches the subject", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.says.set(C, false).set(D, false);
    s.pass(5000);
    s.clear();
    const brokeAtMs = s.now;
    s.observer.peerLost(A, s.now);
    s.mute.add(A);
    s.pass(2 * TICK_MS);
    expect(s.of("alerts")).toHaveLength(2);
    for (const { message } of s.of("alerts")) {
      const ageMs = s.now - brokeAtMs;
      expect(message.alerts).toEqual([{ subject: A, how: "reset", ageMs }]);
    }
  });

  it("is raised when the nodes that were asked have not replied in time", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(PROBE_SILENT_MS + INDIRECT_PROBE_MS - TICK_MS);
    expect(s.suspicions(C)).toEqual([]);
    s.pass(TICK_MS);
    expect(s.suspicions(C)).toEqual([A]);
    const last = s.of("alerts").at(-1);
    expect(last?.message.alerts).toMatchObject([{ how: "silent", ageMs: s.now - START_MS }]);
  });

  it("waits for both nodes that were asked, because one may have the same broken link", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.says.set(C, false);
    s.pass(PROBE_SILENT_MS + INDIRECT_PROBE_MS - TICK_MS);
    expect(s.suspicions(C)).toEqual([]);
  });

  it("is not raised early because of a repeated reply, or a reply from a node that was not asked", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(PROBE_SILENT_MS);
    const n = s.of("probe-indirect")[0]?.message.n ?? 0;
    for (const from of [C, C, B, E])
      s.hear(from, { kind: "probe-indirect-reply", n, there: false });
    s.pass(2 * TICK_MS);
    expect(s.suspicions(C)).toEqual([]);
    s.hear(D, { kind: "probe-indirect-reply", n, there: false });
    s.pass(TICK_MS);
    expect(s.suspicions(C)).toEqual([A]);
  });

  it("is raised at once if there is nobody to ask", () => {
    const s = new ObserverBench([A], [SELF]);
    s.mute.add(A);
    s.pass(MISSED_MS);
    expect(s.suspicions(SELF)).toEqual([A]);
  });

  it("is not raised while another node reaches the subject", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.says.set(C, true).set(D, false);
    s.observer.peerLost(A, s.now);
    s.pass(120_000);
    expect(s.of("alerts").flatMap(({ message }) => message.alerts)).toEqual([]);
  });

  it("is not delayed by a link that was broken for long, because others are still asked every second", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.says.set(C, true).set(D, true);
    s.pass(600_000);
    s.says.set(C, false).set(D, false);
    s.pass(SUSPICION_MS + 2 * TICK_MS);
    expect(s.suspicions(C)).toEqual([A]);
  });

  it("is withdrawn when another node reaches the subject", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(GIVEN_UP_MS);
    expect(s.suspicions(C)).toEqual([A]);
    s.says.set(D, true);
    s.pass(2 * SUSPICION_MS);
    expect(s.suspicions(C)).toEqual([]);
  });

  it("is not withdrawn because of an old reply, or a reply from a node that was not asked", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(GIVEN_UP_MS + 3 * SUSPICION_MS);
    const numbers = s.of("probe-indirect").map(({ message }) => message.n);
    s.hear(C, { kind: "probe-indirect-reply", n: numbers[0] ?? 0, there: true });
    s.hear(E, { kind: "probe-indirect-reply", n: numbers.at(-1) ?? 0, there: true });
    s.pass(TICK_MS);
    expect(s.suspicions(C)).toEqual([A]);
  });

  it("is repeated every second at first and less often later, and stays valid in between", () => {
    const s = new ObserverBench([A, B], [C]);
    s.mute.add(A);
    s.pass(GIVEN_UP_MS);
    s.clear();
    s.pass(900_000);
    const told = s.of("alerts");
    const gaps = told.slice(1).map(({ atMs }, i) => atMs - (told[i]?.atMs ?? 0));
    expect(gaps[0]).toBe(SUSPICION_MS);
    expect(gaps.at(-1)).toBe(SUSPICION_MAX_MS);
    for (const [i, gapMs] of gaps.entries()) {
      const validMs = told[i]?.message.validMs ?? 0;
      // The suspicion must stay valid even if one repetition is lost.
      expect(validMs).toBeGreaterThan(gapMs + (gaps[i + 1] ?? 0));
      expect(validMs).toBeLessThanOrEqual(SUSPICION_VALID * SUSPICION_MAX_MS);
    }
  });

  it("is sent again at once when another subject fails, together with the new suspicion", () => {
    const s = new ObserverBench([A, B, F], [C]);
    s.mute.add(A);
    s.pass(120_000);
    s.mute.add(B);
    s.pass(GIVEN_UP_MS);
    s.clear();
    s.pass(2 * SUSPICION_MS);
    expect(s.of("alerts")).toHaveLength(2);
    expect(s.suspicions(C)).toEqual([A, B]);
  });

  it("is cleared once when the subject replies again", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(GIVEN_UP_MS);
    s.mute.delete(A);
    s.clear();
    s.pass(PROBE_MS);
    expect(s.of("alerts")).toHaveLength(2);
    for (const { message } of s.of("alerts")) expect(message.alerts).toEqual([]);
    s.clear();
    s.pass(20_000);
    expect(s.sent.every(({ message }) => message.kind === "probe")).toBe(true);
  });

  it("about a broken stream is cleared when the stream is back", () => {
    const s = new ObserverBench([A, B], [C]);
    s.observer.peerLost(A, s.now);
    expect([...s.observer.lost.keys()]).toEqual([A]);
    s.pass(INDIRECT_PROBE_MS + 2 * TICK_MS);
    expect(s.suspicions(C)).toEqual([A]);
    s.observer.peerUp(A, s.now);
    s.pass(TICK_MS);
    expect(s.suspicions(C)).toEqual([]);
    expect(s.observer.lost.size).toBe(0);
  });

  it("is sent at once to a log holder that is new or has reconnected", () => {
    const s = new ObserverBench([A, B], [C]);
    s.mute.add(A);
    s.pass(300_000);
    s.clear();
    s.observer.peerUp(C, s.now);
    s.holders = [C, D];
    s.pass(TICK_MS);
    expect(s.of("alerts").map(({ to, message }) => [to, message.alerts[0]?.subject])).toEqual([
      [C, A],
      [D, A],
    ]);
  });

  it("is dropped when the node is no longer a subject", () => {
    const s = new ObserverBench([A, B], [C]);
    s.mute.add(A);
    s.observer.peerLost(A, s.now);
    s.pass(GIVEN_UP_MS);
    expect(s.suspicions(C)).toEqual([A]);
    s.watch([B]);
    s.pass(TICK_MS);
    expect(s.suspicions(C)).toEqual([]);
    expect(s.observer.lost.size).toBe(0);
    s.clear();
    s.pass(5000);
    expect(s.of("probe").every(({ to }) => to === B)).toBe(true);
  });

  it("is not raised for a stream that broke before the node became a subject", () => {
    const s = new ObserverBench([B], [A, C]);
    s.observer.peerLost(A, s.now);
    s.pass(60_000);
    s.mute.add(A);
    s.watch([A, B]);
    s.clear();
    s.pass(PROBE_SILENT_MS - TICK_MS);
    expect(s.of("probe-indirect")).toEqual([]);
    s.pass(GIVEN_UP_MS);
    expect(s.of("alerts").at(-1)?.message.alerts).toMatchObject([{ subject: A, how: "silent" }]);
  });
});

describe("an observer that may be cut off itself", () => {
  it("ignores the silence while its own process stalled", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.says.set(C, false).set(D, false);
    s.pass(5000);
    s.mute.add(A);
    s.clear();
    s.stall(60_000);
    s.pass(PROBE_SILENT_MS - TICK_MS);
    expect(s.of("alerts")).toEqual([]);
    s.pass(MISSED_MS);
    expect(s.suspicions(C)).toEqual([A]);
  });

  it("does not treat a slightly late tick as a stall", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.says.set(C, false).set(D, false);
    s.pass(2000);
    s.mute.add(A);
    for (let i = 0; i < 10; i++) s.stall(TICK_MS + STALL_MS);
    expect(s.suspicions(C)).toEqual([A]);
  });

  it("notices a node that fails after the stall as soon as any other", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.delayMs = TICK_MS;
    s.pass(5 * PROBE_MS + TICK_MS);
    // A's last reply arrives during the stall. It is read before the tick that notices the stall.
    s.mute.add(A);
    s.stall(60_000);
    s.pass(GIVEN_UP_MS + PROBE_SILENT_MS);
    expect(s.suspicions(C)).toEqual([A]);
  });

  it("does not count indirect probes that ended while it stalled", () => {
    const s = new ObserverBench([A, B], [C, D]);
    s.mute.add(A);
    s.pass(PROBE_SILENT_MS);
    expect(s.of("probe-indirect")).toHaveLength(INDIRECT_PROBES);
    s.stall(5000);
    s.says.set(C, true).set(D, true);
    s.pass(20_000);
    expect(s.of("alerts").flatMap(({ message }) => message.alerts)).toEqual([]);
  });

  it("raises no suspicion when it reaches nobody and has no manager", () => {
    const s = new ObserverBench([A, B, C], [A, B, C]);
    for (const id of [A, B, C]) s.mute.add(id);
    s.hasManager = false;
    s.pass(60_000);
    expect(s.of("alerts").flatMap(({ message }) => message.alerts)).toEqual([]);
  });

  it("raises no suspicion when it hears nobody at all, even if its session has not ended yet", () => {
    const s = new ObserverBench([A, B, C], [A, D]);
    s.neighbour = D;
    s.pass(10_000);
    s.neighbour = null;
    for (const id of [A, B, C]) s.mute.add(id);
    s.pass(60_000);
    expect(s.of("alerts").flatMap(({ message }) => message.alerts)).toEqual([]);
  });

  it("raises suspicions when all streams broke at once, because the other nodes may have failed", () => {
    const s = new ObserverBench([A, B], [SELF]);
    s.pass(10_000);
    for (const id of [A, B]) {
      s.mute.add(id);
      s.observer.peerLost(id, s.now);
    }
    s.pass(SESSION_BROKEN_MS);
    expect(s.suspicions(SELF)).toEqual([A, B]);
  });

  it("raises suspicions when it hears the manager, or has only one subject", () => {
    const many = new ObserverBench([A, B], [SELF]);
    many.neighbour = C;
    many.mute.add(A).add(B);
    many.pass(GIVEN_UP_MS);
    expect(many.suspicions(SELF)).toEqual([A, B]);
    const one = new ObserverBench([A], [SELF]);
    one.mute.add(A);
    one.hasManager = false;
    one.pass(GIVEN_UP_MS);
    expect(one.suspicions(SELF)).toEqual([A]);
  });

  it("withdraws suspicions from just before it noticed that it was cut off", () => {
    const s = new ObserverBench([A, B], [D]);
    s.neighbour = C;
    s.mute.add(A).add(B);
    s.pass(GIVEN_UP_MS);
    expect(s.suspicions(D)).toEqual([A, B]);
    s.hasManager = false;
    s.pass(TICK_MS);
    expect(s.suspicions(D)).toEqual([]);
  });

  it("asks other nodes again after it was cut off, because their replies could not arrive", () => {
    const s = new ObserverBench([A, B, C], [A, B, C, D]);
    for (const id of [A, B, C, D]) s.mute.add(id);
    s.hasManager = false;
    s.pass(60_000);
    // The manager is heard first, while the other streams are still opening.
    s.hasManager = true;
    s.mute.delete(C);
    s.mute.delete(D);
    s.hear(C, { kind: "probe", n: 1 });
    s.says.set(C, true).set(D, true);
    s.pass(1000);
    expect(s.of("alerts").flatMap(({ message }) => message.alerts)).toEqual([]);
  });
});
