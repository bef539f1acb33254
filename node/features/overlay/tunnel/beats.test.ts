import { expect, test } from "vitest";
import { peerAt } from "../../../../test/fixtures/peer-rows.ts";
import { areResting, type Beat, Link, TICK_MS, tickLinks } from "./link.ts";

const STEP_MS = 50;
const STEPS = Array.from({ length: 10 }, (_, at) => at * STEP_MS);

class End {
  readonly link = Object.assign(new Link(peerAt(0)), { isWatched: true });
  nowMs = 0;
  probes = 0;
  beats = 0;
  /** Whether its packets are lost. */
  isMute = false;
  /** Whether only its kernel takes part, as after the end of its node. */
  hasNoNode = false;
  /** How long its packets are under way. */
  delayMs = 0;
  readonly #underWay: { atMs: number; arrive: () => void }[] = [];

  /** Delivers the packets whose time has come. */
  deliver(): void {
    while ((this.#underWay[0]?.atMs ?? Infinity) <= this.nowMs) this.#underWay.shift()?.arrive();
  }

  #send(arrive: () => void): void {
    if (!this.isMute) this.#underWay.push({ atMs: this.nowMs + this.delayMs, arrive });
    this.deliver();
  }

  tick(other: End): void {
    this.nowMs += TICK_MS;
    if (this.hasNoNode || areResting([this.link], this.nowMs)) return;
    const send = (_: Link, beat: Beat): void => {
      this.beats += 1;
      this.#send(() => other.link.heard(beat, other.nowMs));
    };
    for (const link of tickLinks([this.link], this.nowMs, send)) {
      this.probes += 1;
      this.#send(() => other.#send(() => link.answered(this.nowMs)));
    }
  }
}

/** Two nodes that watch each other, in virtual time. The second one has started `laterMs` later. */
class Pair {
  readonly a = new End();
  readonly b = new End();
  readonly #laterMs: number;
  #nowMs = 0;

  constructor(laterMs: number) {
    this.#laterMs = laterMs;
  }

  pass(ms: number): this {
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs; this.#nowMs += STEP_MS) {
      if (this.#nowMs % TICK_MS === 0) this.a.tick(this.b);
      const ageMs = this.#nowMs - this.#laterMs;
      if (ageMs >= 0 && ageMs % TICK_MS === 0) this.b.tick(this.a);
      for (const end of [this.a, this.b]) end.deliver();
    }
    return this;
  }

  /** The probes and beats of `a` in the next minute. */
  count(): { probes: number; beats: number } {
    [this.a.probes, this.a.beats] = [0, 0];
    this.pass(60_000);
    return { probes: this.a.probes, beats: this.a.beats };
  }
}

test("two nodes that watch each other send only beats, also after a short loss", () => {
  for (const laterMs of STEPS) {
    const pair = new Pair(laterMs).pass(15_000);
    expect(pair.count()).toEqual({ probes: 0, beats: 150 });
    pair.b.isMute = true;
    pair.pass(700).b.isMute = false;
    expect(pair.pass(15_000).count()).toEqual({ probes: 0, beats: 150 });
  }
});

test.each([
  ["a dead machine", true],
  ["a path that fails in one direction", false],
])("%s is silent within 1.4 s, as without beats", (_, isDead) => {
  const late: object[] = [];
  // The beats begin after 10 s.
  for (const quietMs of [9_500, 10_000, 10_500, 11_000, 15_000])
    for (const laterMs of STEPS)
      for (const faultMs of STEPS) {
        const pair = new Pair(laterMs).pass(quietMs + faultMs);
        [pair.b.isMute, pair.b.hasNoNode] = [true, isDead];
        const { a, b } = pair.pass(1_400);
        if (!a.link.isSilent || !(isDead || b.link.isSilent))
          late.push({ quietMs, laterMs, faultMs });
      }
  expect(late).toEqual([]);
});

test("a loss of 0.7 s makes nobody silent", () => {
  for (const laterMs of STEPS)
    for (const faultMs of STEPS) {
      const pair = new Pair(laterMs).pass(15_000 + faultMs);
      for (let ms = 0; ms < 2_000; ms += STEP_MS) {
        pair.b.isMute = ms < 700;
        const { a, b } = pair.pass(STEP_MS);
        expect(a.link.isSilent || b.link.isSilent).toBe(false);
      }
    }
});

test("a path with a round trip of 0.8 s makes nobody silent", () => {
  for (const laterMs of STEPS) {
    const pair = new Pair(laterMs);
    [pair.a.delayMs, pair.b.delayMs] = [400, 400];
    let silences = 0;
    for (let ms = 0; ms < 60_000; ms += STEP_MS) {
      const { a, b } = pair.pass(STEP_MS);
      if (a.link.isSilent || b.link.isSilent) silences += 1;
    }
    expect(silences).toBe(0);
  }
});

test("a machine whose node has ended is probed and not silent", () => {
  const pair = new Pair(40).pass(15_000);
  pair.b.hasNoNode = true;
  for (let ms = 0; ms < 3_000; ms += TICK_MS)
    expect(pair.pass(TICK_MS).a.link.isSilent).toBe(false);
  expect(pair.count()).toEqual({ probes: 120, beats: 6 });
});
