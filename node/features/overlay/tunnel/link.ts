import { backoffMs } from "../../../../lib/backoff.ts";
import { isPrivateHost, type TcpAddress } from "../../../../lib/net/tcp-address.ts";
import { same } from "../../../../state/equal.ts";
import type { NodeId } from "../../../../state/ids.ts";
import type { PeerRow } from "../../../../state/overlay/rows.ts";
import { hostOf } from "./paths.ts";
import { type DevicePeer, TUNNEL_MTU } from "./settings.ts";

export const TICK_MS = 100;
const PROBES_PER_TICK = 15;
const PROBE_MS = { suspect: 200, watched: 500, missed: 1_000, idle: 10_000 };
/** Each peer adds this to the wait between idle probes, so a small cluster finds faults sooner. */
const IDLE_SHARE_MS = 500;
/**
 * Beats come a tick sooner than probes, because their arrival is known only to a tick. A peer that
 * has sent none for `patience` gets only an `offer`.
 */
const BEAT_MS = { usual: 400, patience: 2_000, offer: 10_000 };
/** Beats are sent all at once, so a node that watches more peers only probes them. */
const MAX_BEATS = 75;
/** A probe after a beat counts as sent this much earlier, so that silence is found as soon. */
const BEAT_LEAD_MS = { fine: TICK_MS, doubt: 2 * TICK_MS };
const SILENCE_MS = 900;
const SILENCE_PROBES = 3;
/** WireGuard itself needs 15 seconds to notice that the other side has lost the session. */
const DIAL_MS = { early: 1_500, late: 10_000 };
const EARLY_DIALS = 20;
/** The second wait gives the manager time to declare a dead machine down. */
const REPORT_MS = { alive: 4_000, unsure: 12_000 };
const HOLD_MS = { first: 5_000, longest: 600_000 };
const MEASURE_MS = { again: 1_000, watched: 60_000, idle: 600_000 };
/** The wait between two searches for a private path doubles, because most pairs have none. */
const SEARCH_MS = { first: 2_000, longest: 300_000 };
/** A private path that carries TCP but no UDP interrupts the traffic each time it is tried. */
const MAX_MOVES = 2;

/**
 * Two nodes that watch each other send beats, which take half the packets of probes. A beat only
 * puts off the next probe. A node that has to probe anyway says `doubt`, because the other one may
 * still hear it. See decision 0092.
 */
export type Beat = "fine" | "doubt";

/** What this node knows and decides about the tunnel to one peer. No I/O: time is an argument. */
export class Link {
  row: PeerRow;
  via: NodeId | null = null;
  isWatched = false;
  isSilent = false;
  /** Whether this node tells the cluster that it has no direct path. */
  isUnreachable = false;
  /** The IP addresses of the peer's host names, each with its port. */
  resolved: readonly TcpAddress[] = [];
  mtu: number = TUNNEL_MTU;
  answeredAtMs: number = -Infinity;
  #probedAtMs = -Infinity;
  /** The probes since the last answer, and when the first of them was sent. */
  #open = 0;
  #openSinceMs = 0;
  #repeatedAtMs = -Infinity;
  #beatAtMs = -Infinity;
  /** The last beat since the last probe. */
  #beat: Beat | null = null;
  #doubtSinceMs: number | null = null;
  #reportedAtMs = -Infinity;
  #holdMs = 0;
  /** Whether the direct path has worked since the report. */
  #isBack = false;
  #handshakeSeconds: number | null = null;
  /** The endpoint of the last session. For a peer behind NAT it is in no row. */
  #proven: string | null = null;
  /** Where the peer's node accepted a connection outside the tunnel during this silence. */
  #outside: string | null = null;
  /** A private endpoint that the next session takes, although the present session works. */
  #better: string | null = null;
  #moves = 0;
  #searches = 0;
  #searchAtMs = 0;
  #dials = 0;
  /** How many endpoints took turns at the last dial. */
  #endpoints = 0;
  #dialAtMs = 0;
  #measuredAtMs = -Infinity;
  #failedMeasures = 0;

  constructor(row: PeerRow) {
    this.row = row;
  }

  update(row: PeerRow, via: NodeId | null): void {
    if (!same(place(row), place(this.row)) || via !== this.via) {
      this.#dials = 0;
      this.#dialAtMs = 0;
      this.#searches = 0;
      this.#searchAtMs = 0;
      this.#doubtSinceMs = null;
      this.#probedAtMs = -Infinity;
      this.#measuredAtMs = -Infinity;
    }
    this.row = row;
    this.via = via;
  }

  get isAliveOutside(): boolean {
    return this.#outside !== null;
  }

  /** A node that has just come back gets a new session, and time for it, before it is reported. */
  foundOutside(endpoint: string | null): void {
    if (!this.isSilent) return;
    if (endpoint !== null && this.#outside === null) {
      this.#doubtSinceMs = null;
      this.#dials = 0;
      this.#dialAtMs = 0;
    }
    this.#outside = endpoint;
  }

  /** Whether to look for a private path now, because the session works over a public one. */
  needsSearch(nowMs: number): boolean {
    if (!this.isAnswering || this.via !== null || this.#proven === null) return false;
    const isPublic = !isPrivateHost(hostOf(this.#proven));
    return isPublic && this.#moves < MAX_MOVES && nowMs >= this.#searchAtMs;
  }

  /** `endpoint`: where the peer's node answers on a private network, or null. */
  searched(endpoint: string | null, nowMs: number): void {
    this.#searchAtMs = nowMs + backoffMs(SEARCH_MS.first, this.#searches++, SEARCH_MS.longest);
    if (endpoint === null) return;
    this.#better = endpoint;
    this.#moves += 1;
  }

  get isAnswering(): boolean {
    return !this.isSilent && this.answeredAtMs >= 0;
  }

  get isSteady(): boolean {
    const hasSession = (this.#handshakeSeconds ?? 0) > 0;
    return this.isAnswering && hasSession && this.via === null && !this.isUnreachable;
  }

  /** Whether the next few probes decide that the peer is silent. */
  get isSuspect(): boolean {
    return this.#open > 0 && !this.isSilent;
  }

  /** Whether a tick would change nothing. */
  isResting(peerCount: number, nowMs: number): boolean {
    const isFine = this.#open === 0 && !this.isSilent && !this.isUnreachable;
    return isFine && nowMs < this.probeAtMs(peerCount);
  }

  probeAtMs(peerCount: number): number {
    if (this.isSuspect) return this.#probedAtMs + PROBE_MS.suspect;
    if (this.#beat === "doubt") return this.#beatAtMs;
    // The next beat may be late, because the two nodes do not tick together.
    if (this.isWatched) return this.#probedAtMs + PROBE_MS.watched + (this.#beat ? TICK_MS : 0);
    if (this.row.isDown) return this.#probedAtMs + PROBE_MS.idle;
    const idleMs = Math.min(PROBE_MS.idle, PROBE_MS.missed + peerCount * IDLE_SHARE_MS);
    return this.#probedAtMs + (this.isSilent ? PROBE_MS.missed : idleMs);
  }

  probed(nowMs: number): void {
    const leadMs = this.#beat === null ? 0 : BEAT_LEAD_MS[this.#beat];
    if (this.#open === 0) this.#openSinceMs = nowMs - leadMs;
    else this.#repeatedAtMs = nowMs;
    this.#open += 1;
    // The repetitions keep their distance from the verdict.
    this.#probedAtMs = nowMs - (leadMs % PROBE_MS.suspect);
    this.#beat = null;
  }

  /** What to send to the peer in this tick. `isProbed`: whether it is about to get a probe. */
  beatAt(nowMs: number, isProbed: boolean): Beat | null {
    if (!this.#isCalm(nowMs)) return null;
    const isBeating = nowMs - this.#beatAtMs < BEAT_MS.patience;
    if (isBeating && isProbed && this.#beat !== "doubt") return "doubt";
    return nowMs % (isBeating ? BEAT_MS.usual : BEAT_MS.offer) === 0 ? "fine" : null;
  }

  heard(beat: Beat, nowMs: number): void {
    // The first beat is only an offer. Its sender would not follow it with a doubt.
    const isBeating = nowMs - this.#beatAtMs < BEAT_MS.patience;
    this.#beatAtMs = nowMs;
    if (!isBeating || !this.#isCalm(nowMs)) return;
    if (this.#beat === "doubt" || this.#probedAtMs < 0) return;
    this.#beat = beat;
    if (beat === "fine") [this.#probedAtMs, this.answeredAtMs] = [nowMs, nowMs];
  }

  /** A slow or lossy path gets no beats, because a probe after one has less time for its answer. */
  #isCalm(nowMs: number): boolean {
    const isQuick = this.#open === 0 && nowMs - this.#repeatedAtMs >= BEAT_MS.patience;
    return this.isWatched && this.isAnswering && isQuick;
  }

  answered(nowMs: number): void {
    if (this.isSilent) this.#measuredAtMs = -Infinity;
    this.answeredAtMs = nowMs;
    this.#open = 0;
    if (this.via !== null) return;
    this.#isBack = true;
    this.#dials = 0;
  }

  /** Takes note of what WireGuard knows. Only a handshake shows a direct path beside a relay. */
  observe({ handshakeSeconds, endpoint }: DevicePeer, nowMs: number): void {
    const before = this.#handshakeSeconds;
    this.#handshakeSeconds = handshakeSeconds;
    if (handshakeSeconds === 0) return;
    this.#proven = endpoint;
    if (isPrivateHost(hostOf(endpoint ?? ""))) {
      this.#moves = 0;
      this.#searches = 0;
    }
    if (before === null || before === handshakeSeconds) return;
    this.#isBack = true;
    this.#dialAtMs = Math.max(this.#dialAtMs, nowMs + DIAL_MS.early);
    this.#probedAtMs = -Infinity;
  }

  /**
   * Updates `isSilent` and `isUnreachable`. `heardAtMs` is the last answer of the peers that are
   * not silent. Without one, this node may be cut off itself, and its rows may be stale.
   */
  judge(nowMs: number, heardAtMs: number): void {
    const silentAtMs = this.#openSinceMs + SILENCE_MS;
    this.isSilent = this.#open >= SILENCE_PROBES && nowMs >= silentAtMs;
    if (!this.isSilent) this.#outside = null;
    const isFailing = this.isSilent && this.via === null;
    const reportAgeMs = nowMs - this.#reportedAtMs;
    if (this.isUnreachable) {
      if (isFailing) this.#isBack = false;
      if (this.#isBack && reportAgeMs >= this.#holdMs) this.isUnreachable = false;
      return;
    }
    const isInDoubt = isFailing && !this.row.isDown && (this.isAliveOutside || heardAtMs >= 0);
    this.#doubtSinceMs = isInDoubt ? (this.#doubtSinceMs ?? nowMs) : null;
    const doubtMs = nowMs - (this.#doubtSinceMs ?? nowMs);
    const isSure = this.isAliveOutside && !this.#isStillTrying;
    if (doubtMs < (isSure ? REPORT_MS.alive : REPORT_MS.unsure)) return;
    if (!this.isAliveOutside && heardAtMs < silentAtMs) return;
    // Each report costs a log entry, so a path that keeps failing is trusted later each time.
    const isRepeated = reportAgeMs < 2 * HOLD_MS.longest;
    this.#holdMs = isRepeated ? Math.min(4 * this.#holdMs, HOLD_MS.longest) : HOLD_MS.first;
    this.#reportedAtMs = nowMs;
    this.#doubtSinceMs = null;
    this.#isBack = false;
    this.isUnreachable = true;
  }

  /**
   * Whether a peer that has never answered still has endpoints to try. The first one gets a second
   * turn, because a new peer may not have known this node's key at the first.
   */
  get #isStillTrying(): boolean {
    return this.answeredAtMs < 0 && this.#endpoints > 1 && this.#dials <= this.#endpoints + 1;
  }

  needsNewSession(nowMs: number): boolean {
    if (nowMs < this.#dialAtMs) return false;
    if (this.#better !== null) return true;
    if (this.via === null) return this.isSilent && this.#open > 0;
    return this.isUnreachable ? !this.#isBack : this.#handshakeSeconds === 0;
  }

  /**
   * Returns the endpoint for a new session: the last one that worked and the `advertised` ones take
   * turns. `chance` from 0 to 1 varies the next wait, because handshakes that cross both fail.
   */
  dial(advertised: readonly string[], nowMs: number, chance: number): string | null {
    const all = [...new Set([this.#outside ?? [], this.#proven ?? [], advertised].flat())];
    const endpoint = this.#better ?? all[this.#dials++ % all.length] ?? null;
    this.#better = null;
    this.#endpoints = all.length;
    const waitMs = this.#dials < EARLY_DIALS ? DIAL_MS.early : DIAL_MS.late;
    this.#dialAtMs = nowMs + waitMs * (1 + chance / 2);
    this.#handshakeSeconds = 0;
    return endpoint;
  }

  needsMeasuring(nowMs: number): boolean {
    const usualMs = this.isWatched ? MEASURE_MS.watched : MEASURE_MS.idle;
    const againMs = this.#failedMeasures > 0 ? MEASURE_MS.again * this.#failedMeasures : usualMs;
    return this.isAnswering && nowMs >= this.#measuredAtMs + Math.min(usualMs, againMs);
  }

  /** `mtu` is null if no packet of any size was confirmed. `limit`: what the kernel allows. */
  measured(mtu: number | null, nowMs: number, limit: number): void {
    // A fall is checked again soon, because a short loss of packets looks the same.
    this.#failedMeasures = mtu === null || mtu < this.mtu ? 2 * this.#failedMeasures + 1 : 0;
    this.#measuredAtMs = nowMs;
    this.mtu = Math.min(mtu ?? this.mtu, limit);
  }
}

/** If any of this changes, a path that has failed may work now. */
function place({ addresses, port, publicKey, subnet, isDown }: PeerRow): unknown {
  return [addresses, port, publicKey, subnet, isDown];
}

/** Judges all links, sends their beats, and returns those to probe. Their number has a limit. */
export function tickLinks(
  links: readonly Link[],
  nowMs: number,
  send: (link: Link, beat: Beat) => void,
): readonly Link[] {
  const heardAtMs = Math.max(
    ...links.filter((link) => link.isAnswering).map((link) => link.answeredAtMs),
  );
  for (const link of links) link.judge(nowMs, heardAtMs);
  const dueMs = (link: Link): number => Math.max(0, link.probeAtMs(links.length));
  const due = links
    .filter((link) => link.probeAtMs(links.length) <= nowMs)
    .toSorted((a, b) => Number(b.isSuspect) - Number(a.isSuspect) || dueMs(a) - dueMs(b))
    .slice(0, PROBES_PER_TICK);
  const watched = links.filter((link) => link.isWatched);
  for (const link of watched.length > MAX_BEATS ? [] : watched) {
    const beat = link.beatAt(nowMs, due.includes(link));
    if (beat !== null) send(link, beat);
  }
  for (const link of due) link.probed(nowMs);
  return due;
}

/** Whether `tickLinks` has nothing to do. That holds for most ticks, and is cheaper to find out. */
export function areResting(links: readonly Link[], nowMs: number): boolean {
  if (nowMs % BEAT_MS.usual === 0) return false;
  return links.every((link) => link.isResting(links.length, nowMs));
}
