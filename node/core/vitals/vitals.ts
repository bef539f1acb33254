import type { Millis } from "../../../lib/millis.ts";
import type { Usage } from "../../../runtime/engine.ts";
import type { NodeId } from "../../../state/ids.ts";
import type { Symptom } from "../../../state/nodes/degradation.ts";
import type { NodeMessage } from "../message.ts";
import { Baseline } from "./baseline.ts";
import { LinkMeter } from "./link-meter.ts";
import { MachineMeter, type MachineSample, type Segments } from "./machine-meter.ts";

/** Beside a link in doubt, the nearest others are watched, to show whose fault it is. */
const CONTROLS = 3;
/** The remaining links take turns, because the hint may have come from one of them. */
const TURN_MS = 3_000;
/** How long a stall excuses this node's answers. Probes may have queued up behind it. */
const STALL_ECHO_MS = 300;
/** Retransmissions are a hint from this share on, if that is also three times the usual one. */
const RESENT_SHARE = 0.02;
/** Traffic above this, and four times the usual, may fill the link. It excuses loss and delay. */
const BULK_BYTES_PER_S = 1_000_000;
const BULK_ECHO_MS = 2_000;
/** For this long, a node tells its observers that it has just started. */
const START_MS = 8_000;

interface Context {
  readonly subjects: () => readonly NodeId[];
  readonly isLost: (peer: NodeId) => boolean;
  readonly send: (to: NodeId, message: NodeMessage) => void;
}

/**
 * Collects this node's symptoms, and adds them to the messages of its session. It reads the probes
 * and beats that are sent anyway, and sends nothing while they are on time. See decision 0135.
 */
export class Vitals {
  readonly #context: Context;
  readonly #machine: MachineMeter;
  readonly #startedAtMs: Millis;
  #links: ReadonlyMap<NodeId, LinkMeter> = new Map();
  #symptoms: readonly Symptom[] = [];
  readonly #usual = { resentShare: new Baseline(), bytesPerS: new Baseline() };
  #bulkAtMs: Millis = 0;
  /** When each peer last said that its traffic fills its link. */
  readonly #peerBulkAtMs: WeakMap<LinkMeter, Millis> = new WeakMap();
  /** The oldest beat without an answer. */
  #beat: { readonly to: NodeId; readonly atMs: Millis } | null = null;
  /** The observer's numbers begin at the time of its start, far above these. */
  #probes = 0;
  /** With two links in doubt, this node is the suspect, and any good link would clear it. */
  #isSuspect = false;
  /** A peer has just doubted its link to this node. Controls show which end is at fault. */
  #isDoubted = false;

  constructor(context: Context, now: Millis) {
    this.#context = context;
    this.#machine = new MachineMeter(now);
    this.#startedAtMs = now;
  }

  /** The peers whose connections the next sample should count. */
  watched(now: Millis): readonly NodeId[] {
    return [...this.#links.values()].flatMap((link) => (link.isWatched(now) ? link.peer : []));
  }

  /** Notes a message that this node sends, and returns it with what the receiver must know. */
  sending(to: NodeId, message: NodeMessage, now: Millis): NodeMessage {
    if (message.kind === "probe" && !this.#context.isLost(to))
      this.#links.get(to)?.probed(message.n, now);
    if (message.kind === "probe-reply" && this.#links.size > 0) {
      if (now - this.#startedAtMs < START_MS) return { ...message, busyWith: "start" };
      if (this.#wasBusy(now - STALL_ECHO_MS, now))
        return { ...message, busyWith: now - this.#bulkAtMs < BULK_ECHO_MS ? "traffic" : "work" };
    }
    if (message.kind === "session-beat" && this.#beat?.to !== to) this.#beat = { to, atMs: now };
    const isSession = message.kind === "session-beat" || message.kind === "session-open";
    return isSession && this.#symptoms.length > 0
      ? { ...message, symptoms: this.#symptoms }
      : message;
  }

  received(from: NodeId, message: NodeMessage, now: Millis): void {
    const link = this.#links.get(from);
    if (message.kind === "probe" && message.isInDoubt) {
      link?.watch(now);
      this.#isDoubted = true;
    }
    if (message.kind === "probe-reply" && link !== undefined) {
      const { n, busyWith } = message;
      if (busyWith === "start") link.restarted();
      if (busyWith === "traffic") this.#peerBulkAtMs.set(link, now);
      link.answered(n, (atMs) => busyWith !== undefined || this.#wasBusy(atMs, now), now);
    }
    if (message.kind !== "session-beat-reply" || this.#beat?.to !== from) return;
    const { atMs } = this.#beat;
    if (link?.isLate(now - atMs) && !this.#wasBusy(atMs, now)) link.watch(now);
    this.#beat = null;
  }

  #wasBusy(sinceMs: Millis, now: Millis): boolean {
    this.#machine.noteStall(now);
    return this.#machine.stalledAtMs > sinceMs || this.#bulkAtMs > sinceMs - BULK_ECHO_MS;
  }

  connectionChanged(peer: NodeId): void {
    this.#links.get(peer)?.reconnected();
  }

  tick(now: Millis): void {
    this.#machine.tick(now);
    for (const link of this.#links.values()) {
      link.tick(this.#machine.stalledAtMs, now);
      if (!link.needsProbe(now) || this.#context.isLost(link.peer)) continue;
      // It takes both ends to prove a link good.
      const doubt = (link.isInDoubt || this.#isSuspect) && ({ isInDoubt: true } as const);
      this.#context.send(link.peer, { kind: "probe", n: ++this.#probes, ...doubt });
    }
  }

  measured(sample: MachineSample, usage: Usage | null, now: Millis): void {
    const own = this.#machine.measured(sample, now);
    const links = this.#context.subjects().map((id) => this.#links.get(id) ?? new LinkMeter(id));
    this.#links = new Map(links.map((link) => [link.peer, link]));
    this.#noteTraffic((usage?.networkRxBytesPerS ?? 0) + (usage?.networkTxBytesPerS ?? 0), now);
    for (const link of links) {
      const bulkAtMs = Math.max(this.#bulkAtMs, this.#peerBulkAtMs.get(link) ?? 0);
      const segments = sample.links.get(link.peer);
      if (segments !== undefined && now - bulkAtMs >= BULK_ECHO_MS) link.counted(segments, now);
    }
    const calm = links.filter((link) => !link.isInDoubt);
    this.#isSuspect = links.length - calm.length > 1;
    const hasHint = this.#hasMoreResends(sample.segments, now) || this.#isDoubted;
    this.#isDoubted = false;
    if (hasHint || calm.length < links.length)
      for (const link of this.#isSuspect ? calm : controlsAmong(calm, now)) link.watch(now);
    this.#symptoms = [...own, ...links.flatMap((link) => link.judge(now) ?? [])];
  }

  #noteTraffic(bytesPerS: number, now: Millis): void {
    const baseline = this.#usual.bytesPerS;
    if (bytesPerS > Math.max(BULK_BYTES_PER_S, 4 * (baseline.value ?? 0))) this.#bulkAtMs = now;
    // A long transfer must not become the usual traffic while it still fills the link.
    baseline.add(this.#bulkAtMs === now ? 2 * (baseline.value ?? 0) + 1e5 : bytesPerS, now);
  }

  #hasMoreResends({ sent, resent }: Segments, now: Millis): boolean {
    const [share, baseline] = [resent / Math.max(1, sent), this.#usual.resentShare];
    const isMore = share >= Math.max(RESENT_SHARE, 3 * (baseline.value ?? 1));
    baseline.add(Math.min(1, share), now);
    return isMore;
  }
}

function controlsAmong(links: readonly LinkMeter[], now: Millis): readonly LinkMeter[] {
  const nearest = links.toSorted((a, b) => (a.usualMs ?? 1e9) - (b.usualMs ?? 1e9));
  const turn = Math.floor(now / TURN_MS) % Math.max(1, links.length - CONTROLS);
  return nearest.filter((_, at) => at < CONTROLS || at === CONTROLS + turn);
}
