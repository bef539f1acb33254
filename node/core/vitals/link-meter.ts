import type { Millis } from "../../../lib/millis.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { LinkSymptom, Symptom } from "../../../state/nodes/degradation.ts";
import { PROBE_RTT_MS } from "../timing.ts";
import { Baseline } from "./baseline.ts";
import { sum } from "../../../lib/collections.ts";
import type { Segments } from "./machine-meter.ts";

/** How often a link in doubt is probed. */
const PROBE_MS = 200;
/** How often a new link is probed, until its usual round trip is known. */
const LEARN_MS = 5_000;
/** A probe is late if it takes half as long again as usual, and this much more. */
const LATE_MS = 100;
const UNANSWERED_MS = 2_000;
/** How long a link is watched after a late answer or another hint, and after a loss. */
const WATCH_MS = { hint: 5_000, loss: 15_000 } as const;
const WINDOW_MS = 30_000;
/** What makes a doubt or a symptom. One outage is no symptom, because every reboot is one. */
const ENOUGH = {
  lateForDoubt: 3,
  lateInRow: 15,
  lossySeconds: 3,
  lossPercent: 2,
  outages: 2,
} as const;
/** Outages that begin closer together than this are one. */
const OUTAGE_GAP_MS = 5_000;
/** The counts of a connection come up to this long after the segments. */
const OUTAGE_MARGIN_MS = 3_500;
/** A link is fine after so many probes, if it has lost hardly any packet. */
const FINE = { samples: 20, latePercent: 20, lossPercent: 0.5 } as const;
/** A delay that lasts this long is a new route, and becomes the usual one. */
const NEW_ROUTE_MS = 3_600_000;

interface Sample {
  readonly atMs: Millis;
  readonly rttMs: number;
  readonly isLate: boolean;
}

/**
 * Measures the link to one peer: its delay by probes, and its loss by what TCP sends again. Only a
 * link that is watched gets probes of its own.
 */
export class LinkMeter {
  readonly peer: NodeId;
  #baseline: Baseline = new Baseline(PROBE_RTT_MS);
  /** When each unanswered probe was sent, by its number. */
  readonly #open: Map<number, Millis> = new Map();
  #samples: Sample[] = [];
  #counts: (Segments & { readonly atMs: Millis })[] = [];
  #outagesAtMs: readonly Millis[] = [];
  #isOut = false;
  #backAtMs: Millis = 0;
  #probedAtMs: Millis = 0;
  #watchUntilMs: Millis = 0;
  #badSinceMs: Millis | null = null;

  constructor(peer: NodeId) {
    this.peer = peer;
  }

  get usualMs(): number | null {
    return this.#baseline.value;
  }

  /** Whether the link has more trouble than a few late answers. */
  get isInDoubt(): boolean {
    if (this.#samples.some(({ rttMs }) => rttMs === Infinity)) return true;
    const last = this.#samples.slice(-ENOUGH.lateForDoubt);
    if (last.length === ENOUGH.lateForDoubt && last.every(({ isLate }) => isLate)) return true;
    return this.#counts.some(({ resent }) => resent > 0);
  }

  get #late(): number {
    return this.#samples.filter(({ isLate }) => isLate).length;
  }

  isWatched(now: Millis): boolean {
    return now < this.#watchUntilMs;
  }

  counted(segments: Segments, now: Millis): void {
    // TCP also repeats segments in an outage, and one outage is no symptom.
    if (this.#isOut || now < this.#backAtMs + OUTAGE_MARGIN_MS) return;
    if (segments.resent > 0) this.watch(now, WATCH_MS.loss);
    if (this.isWatched(now)) this.#counts.push({ ...segments, atMs: now });
  }

  isLate(rttMs: number): boolean {
    return rttMs > 1.5 * (this.usualMs ?? Infinity) + LATE_MS;
  }

  watch(now: Millis, forMs: number = WATCH_MS.hint): void {
    if (this.usualMs !== null) this.#watchUntilMs = Math.max(this.#watchUntilMs, now + forMs);
  }

  needsProbe(now: Millis): boolean {
    if (!this.isWatched(now)) return this.usualMs === null && now - this.#probedAtMs >= LEARN_MS;
    // Until there is a verdict, a link that has lost packets gets one at each tick.
    const isUrgent =
      this.#badSinceMs === null && this.#counts.slice(-8).some(({ resent }) => resent > 0);
    return isUrgent || now - this.#probedAtMs >= 0.75 * PROBE_MS;
  }

  probed(n: number, now: Millis): void {
    this.#open.set(n, now);
    this.#probedAtMs = now;
  }

  /** `isExcused`: one end was busy while a probe from that time was under way. */
  answered(n: number, isExcused: (sentAtMs: Millis) => boolean, now: Millis): void {
    const sentAtMs = this.#open.get(n);
    this.#open.delete(n);
    if (this.#isOut) {
      // The other open probes belong to this outage, and must not begin another.
      this.#open.clear();
      [this.#isOut, this.#backAtMs] = [false, now];
    }
    if (sentAtMs === undefined) return;
    const rttMs = now - sentAtMs;
    const isLate = this.isLate(rttMs);
    // A pause must not become the usual time of a new link, or it would hide a later delay.
    const isSlow = this.usualMs === null ? rttMs > LATE_MS : isLate;
    if (isSlow && isExcused(sentAtMs)) return;
    if (isLate) this.watch(now);
    // Samples count by time, so a lucky answer in a delay would get the weight of all late ones.
    this.#baseline.add(isLate ? (this.usualMs ?? rttMs) : rttMs, now);
    if (now < this.#watchUntilMs) this.#samples.push({ atMs: now, rttMs, isLate });
  }

  /** The probes in a replaced stream get no answer, also if only the peer's process has ended. */
  reconnected(): void {
    this.#open.clear();
  }

  /** The peer's process was away, so its outages were not those of the link. */
  restarted(): void {
    this.#outagesAtMs = [];
  }

  /** `stalledAtMs`: when this process last stalled. It may not have read an answer then. */
  tick(stalledAtMs: Millis, now: Millis): void {
    for (const [n, sentAtMs] of this.#open) {
      if (now - sentAtMs < UNANSWERED_MS + (this.usualMs ?? 0)) break;
      this.#open.delete(n);
      if (stalledAtMs <= sentAtMs && this.usualMs !== null) this.#unanswered(now);
    }
  }

  #unanswered(now: Millis): void {
    if (!this.#isOut && now - (this.#outagesAtMs.at(-1) ?? 0) >= OUTAGE_GAP_MS) {
      this.#outagesAtMs = [...this.#outagesAtMs, now];
      this.watch(now, WATCH_MS.loss);
    }
    if (!this.#isOut)
      this.#counts = this.#counts.filter(({ atMs }) => now - atMs > OUTAGE_MARGIN_MS);
    this.#isOut = true;
    if (now < this.#watchUntilMs) this.#samples.push({ atMs: now, rttMs: Infinity, isLate: true });
  }

  /** Call this regularly. */
  judge(now: Millis): Symptom | null {
    const fromMs = this.isWatched(now) ? now - WINDOW_MS : now;
    this.#samples = this.#samples.filter(({ atMs }) => atMs > fromMs);
    this.#counts = this.#counts.filter(({ atMs }) => atMs > fromMs);
    this.#outagesAtMs = this.#outagesAtMs.filter((atMs) => now - atMs < WINDOW_MS);
    const [samples, { peer }] = [this.#samples, this];
    // The time before the first loss would only water it down.
    const counts = this.#counts.slice(
      Math.max(
        0,
        this.#counts.findIndex(({ resent }) => resent > 0),
      ),
    );
    const total = (key: keyof Segments): number => sum(counts.map((each) => each[key]));
    const lossPercent = Math.min(100, (100 * total("resent")) / Math.max(1, total("sent")));
    const found = this.#trouble(lossPercent);
    this.#badSinceMs = found && (this.#badSinceMs ?? now);
    const forMs = now - (this.#badSinceMs ?? now);
    if (found?.kind === "delay" && forMs >= NEW_ROUTE_MS) {
      [this.#baseline, this.#watchUntilMs] = [new Baseline(PROBE_RTT_MS), 0];
    }
    if (found !== null) return { ...found, peer, forMs };
    const isFine =
      samples.length >= FINE.samples &&
      100 * this.#late <= FINE.latePercent * samples.length &&
      lossPercent <= FINE.lossPercent;
    return isFine && samples.at(-1)?.isLate === false ? { kind: "fine", peer } : null;
  }

  #trouble(lossPercent: number): Pick<LinkSymptom, "kind" | "value"> | null {
    const samples = this.#samples;
    const lossySeconds = this.#counts.filter(({ resent }) => resent > 0).length;
    if (lossySeconds >= ENOUGH.lossySeconds && lossPercent >= ENOUGH.lossPercent)
      return { kind: "loss", value: Math.round(lossPercent) };
    // Heavy loss also stalls a connection, so loss is named first.
    if (this.#late > 0 && this.#outagesAtMs.length >= ENOUGH.outages)
      return { kind: "outages", value: this.#outagesAtMs.length };
    // The answers that queue up in an outage arrive together, and are no lasting delay.
    const last = samples.slice(-ENOUGH.lateInRow);
    const isSteady = last.every(({ isLate, rttMs }) => isLate && rttMs < Infinity);
    const spanMs = (last.at(-1)?.atMs ?? 0) - (last[0]?.atMs ?? 0);
    if (last.length < ENOUGH.lateInRow || !isSteady || spanMs < UNANSWERED_MS) return null;
    const leastMs = Math.min(...last.map(({ rttMs }) => rttMs));
    return { kind: "delay", value: Math.max(0, Math.round(leastMs - (this.usualMs ?? 0))) };
  }
}
