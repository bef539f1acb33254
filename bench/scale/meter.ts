import { PerformanceObserver, type PerformanceEntry } from "node:perf_hooks";
import type { NodeInput } from "../../node/core/effect.ts";
import type { Node } from "../../node/core/node.ts";
import type { NodeId } from "../../state/ids.ts";
import type { SimHost } from "../../test/sim/host.ts";

/** What one node sent, received and computed. */
export interface Account {
  sent: number;
  sentBytes: number;
  received: number;
  receivedBytes: number;
  /** The CPU time of the core. */
  cpuMs: number;
  /** The CPU time for encoding messages. */
  encodeMs: number;
}

/** One turn of a node's event loop that took long. */
export interface LongTurn {
  readonly id: NodeId;
  readonly isManager: boolean;
  /** When the turn began and ended, in real time and not in virtual time. */
  readonly startMs: number;
  readonly endMs: number;
  /** CPU times. */
  readonly handleMs: number;
  readonly encodeMs: number;
  readonly events: string;
}

export interface Longest {
  readonly handleMs: number;
  /** The CPU time of the whole turn, including the encoding of messages. */
  readonly turnMs: number;
  readonly events: string;
}

/** Turns that take less CPU time than this are not recorded. */
const LONG_MS = 1;
const NONE: Longest = { handleMs: 0, turnMs: 0, events: "" };

/**
 * Measures the messages and the CPU time of each node. All nodes share one heap, so the garbage of
 * all nodes may be collected during the turn of one node. The time of garbage collections is
 * subtracted from long turns.
 */
export class Meter {
  readonly #accounts: Map<NodeId, Account> = new Map();
  readonly byKind: Map<string, { messages: number; bytes: number }> = new Map();
  /** What the nodes did while they managed. `reset` leaves this alone. */
  readonly managers = { sent: 0, sentBytes: 0, cpuMs: 0 };
  readonly #cpu: CpuClock = new CpuClock();
  readonly #collections: PerformanceEntry[] = [];
  readonly #observer: PerformanceObserver;
  #long: LongTurn[] = [];
  #turn: { startMs: number; handleMs: number; encodeMs: number } | null = null;

  constructor() {
    this.#observer = new PerformanceObserver((list) =>
      this.#collections.push(...list.getEntries()),
    );
    this.#observer.observe({ entryTypes: ["gc"] });
  }

  end(): void {
    this.#observer.disconnect();
  }

  /** Starts counting again from zero. */
  reset(): void {
    this.#accounts.clear();
    this.byKind.clear();
    this.#collections.splice(0);
    this.#long = [];
  }

  of(id: NodeId): Account {
    const known = this.#accounts.get(id);
    if (known !== undefined) return known;
    const account = {
      sent: 0,
      sentBytes: 0,
      received: 0,
      receivedBytes: 0,
      cpuMs: 0,
      encodeMs: 0,
    };
    this.#accounts.set(id, account);
    return account;
  }

  /** Measures a node from now on. */
  watch(id: NodeId, node: Node): void {
    const handle = node.handle.bind(node);
    node.handle = (inputs, now) => {
      const startMs = this.#cpu.start();
      const effects = handle(inputs, now);
      const handleMs = this.#cpu.spentMs(startMs);
      if (node.isManager) this.managers.cpuMs += handleMs;
      this.of(id).cpuMs += handleMs;
      this.#turn = { startMs, handleMs, encodeMs: 0 };
      return effects;
    };
  }

  sent(
    from: Pick<SimHost, "id" | "node">,
    to: NodeId,
    kind: string,
    encode: () => Uint8Array,
  ): void {
    const startMs = this.#cpu.start();
    const { length } = encode();
    const encodeMs = this.#cpu.spentMs(startMs);
    if (from.node?.isManager === true) {
      this.managers.sent += 1;
      this.managers.sentBytes += length;
      this.managers.cpuMs += encodeMs;
    }
    const sender = this.of(from.id);
    const receiver = this.of(to);
    sender.sent += 1;
    sender.sentBytes += length;
    sender.encodeMs += encodeMs;
    receiver.received += 1;
    receiver.receivedBytes += length;
    const known = this.byKind.get(kind) ?? { messages: 0, bytes: 0 };
    this.byKind.set(kind, { messages: known.messages + 1, bytes: known.bytes + length });
    if (this.#turn !== null) this.#turn.encodeMs += encodeMs;
  }

  /** Called when a turn has ended. */
  handled(id: NodeId, isManager: boolean, inputs: readonly NodeInput[]): void {
    const turn = this.#turn;
    this.#turn = null;
    if (turn === null || turn.handleMs + turn.encodeMs < LONG_MS) return;
    this.#long.push({ id, isManager, ...turn, endMs: performance.now(), events: outline(inputs) });
  }

  /** The longest turn of the manager or of all other nodes. */
  longest(who: "manager" | "others"): Longest {
    let longest = NONE;
    for (const turn of this.#long) {
      if (turn.isManager !== (who === "manager")) continue;
      const collectedMs = this.#collectedMs(turn);
      const turnMs = Math.max(0, turn.handleMs + turn.encodeMs - collectedMs);
      if (turnMs <= longest.turnMs) continue;
      const handleMs = Math.max(0, turn.handleMs - collectedMs);
      longest = { handleMs, turnMs, events: turn.events };
    }
    return longest;
  }

  #collectedMs({ startMs, endMs }: LongTurn): number {
    let ms = 0;
    for (const { startTime, duration } of this.#collections) {
      ms += Math.max(0, Math.min(endMs, startTime + duration) - Math.max(startMs, startTime));
    }
    return ms;
  }
}

/** The resolution of a thread's CPU time on most kernels. */
const GRAIN_MS = 4;

/** Measures the CPU time of this thread. Real time would include other processes on the machine. */
class CpuClock {
  #readAtMs = 0;
  #usage: NodeJS.CpuUsage = process.threadCpuUsage();

  /** Returns the real time. Reads the CPU time only now and then, because that is a system call. */
  start(): number {
    const nowMs = performance.now();
    if (nowMs - this.#readAtMs < 1) return nowMs;
    this.#usage = process.threadCpuUsage();
    return (this.#readAtMs = performance.now());
  }

  /** For periods below the resolution, this returns the real time. */
  spentMs(startMs: number): number {
    const elapsedMs = performance.now() - startMs;
    if (elapsedMs <= GRAIN_MS) return elapsedMs;
    const { user, system } = process.threadCpuUsage(this.#usage);
    return Math.min(elapsedMs, Math.max((user + system) / 1000, GRAIN_MS));
  }
}

/** How many inputs there were of each kind. */
function outline(inputs: readonly NodeInput[]): string {
  const counts = new Map<string, number>();
  for (const input of inputs) {
    const kind = input.kind === "message" ? input.message.kind : input.kind;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return [...counts].map(([kind, count]) => `${count} ${kind}`).join(", ");
}
