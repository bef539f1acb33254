import { setTimeout as delay } from "node:timers/promises";
import type { Prng } from "../../lib/prng.ts";
import type { PrivateEngine } from "../fixtures/docker-engine.ts";
import type { NodeProcess } from "../fixtures/node-process.ts";
import type { ProcessCluster } from "../fixtures/process-cluster.ts";
import type { Crates } from "./crates.ts";
import type { Dates } from "./dates.ts";
import type { Namespaces } from "./namespaces.ts";
import type { FaultTarget } from "./plan.ts";

/** How long a node may take to end after it was asked to. */
const END_MS = 20_000;
const READY_PER_MILLE = 700;
/** How long to wait for restarted nodes to be ready. Without a quorum, no node becomes ready. */
const START_MS = 15_000;
const LOOK_MS = 100;

/** A node or engine that a fault locks, so that no other fault uses it at the same time. */
type Held = NodeProcess | PrivateEngine;

/** A fault, with its start and end. */
export interface InjectedFault {
  readonly kind: string;
  readonly text: string;
  readonly fromMs: number;
  toMs: number;
}

/**
 * The data that all faults share: the nodes and engines, which of them a fault is using, and the
 * faults so far.
 */
export class Ground {
  readonly cluster: ProcessCluster;
  /** Null if all nodes are on loopback. */
  readonly namespaces: Namespaces | null;
  /** Null if there are no Docker engines. */
  readonly crates: Crates | null;
  readonly dates: Dates;
  readonly prng: Prng;
  readonly say: (text: string) => void;
  readonly #held: Set<Held> = new Set();
  /** When a fault last stopped using a node or an engine. */
  readonly #freedMs: Map<Held, number> = new Map();
  readonly #ending: AbortController = new AbortController();
  readonly done: InjectedFault[] = [];
  /** Unexpected results, such as a node that does not end when it is asked to. */
  readonly problems: string[] = [];

  constructor(
    parts: Pick<Ground, "cluster" | "namespaces" | "crates" | "dates">,
    prng: Prng,
    say: (text: string) => void,
  ) {
    this.cluster = parts.cluster;
    this.namespaces = parts.namespaces;
    this.crates = parts.crates;
    this.dates = parts.dates;
    this.prng = prng;
    this.say = say;
  }

  /** Ends all faults, which then undo their effects. */
  end(): void {
    this.#ending.abort();
  }

  get isEnding(): boolean {
    return this.#ending.signal.aborted;
  }

  /** Runs `work` on these nodes or engines. No other fault uses them meanwhile. */
  async holding(those: readonly Held[], work: () => Promise<void>): Promise<void> {
    for (const each of those) this.#held.add(each);
    try {
      await work();
    } finally {
      for (const each of those) {
        this.#held.delete(each);
        this.#freedMs.set(each, performance.now());
      }
    }
  }

  isHeld(each: Held): boolean {
    return this.#held.has(each);
  }

  /** The time since a fault last used the node or engine. 0 if a fault is using it now. */
  calmMs(each: Held): number {
    return this.#held.has(each) ? 0 : performance.now() - (this.#freedMs.get(each) ?? 0);
  }

  /** When the last fault began or ended, as a time of performance.now(). */
  get changedMs(): number {
    return this.done.reduce((last, { fromMs, toMs }) => {
      return Math.max(last, fromMs, Number.isFinite(toMs) ? toMs : 0);
    }, 0);
  }

  /** Logs a fault, runs its `work`, and records its start and end. */
  async lasting(kind: string, text: string, work: () => Promise<void>): Promise<void> {
    const done: InjectedFault = {
      kind,
      text,
      fromMs: performance.now(),
      toMs: Number.POSITIVE_INFINITY,
    };
    this.done.push(done);
    this.say(`${kind} ${text}`);
    await work();
    done.toMs = performance.now();
  }

  /**
   * Returns the target of a fault, with the node's name for the output. If another fault is using
   * the target, returns a random free node instead. Returns null if no node is free.
   */
  async take(target: FaultTarget): Promise<{ node: NodeProcess; who: string } | null> {
    const { nodes } = this.cluster;
    const meant =
      target === "manager" ? await this.cluster.manager() : nodes[target % nodes.length];
    const free = this.free();
    if (free.length === 0) return null;
    const node = free.find((each) => each === meant) ?? this.prng.pick(free);
    const isManager = target === "manager" && node === meant;
    return { node, who: `${node.name}${isManager ? " (manager)" : ""}` };
  }

  /** Nodes that are up and that no fault is using. */
  free(): NodeProcess[] {
    return this.cluster.nodes.filter((node) => node.state === "up" && !this.#held.has(node));
  }

  /**
   * Waits until the process has ended. If this takes too long, records a problem and kills the
   * process.
   */
  async gone(node: NodeProcess): Promise<void> {
    if (await node.gone(END_MS)) return;
    this.problems.push(`${node.name} has not ended ${END_MS} ms after it was asked to`);
    node.signal("SIGKILL");
    await node.gone(END_MS);
  }

  /**
   * Starts these nodes again, and in most cases waits until they are ready. Without this wait,
   * every fault on a slow machine would hit nodes that are not ready yet.
   */
  async start(nodes: readonly NodeProcess[]): Promise<void> {
    for (const node of nodes) node.start("start");
    if (!this.prng.chance(READY_PER_MILLE)) return;
    const endMs = performance.now() + START_MS;
    while (!this.isEnding && performance.now() < endMs) {
      if ((await Promise.all(nodes.map(isReady))).every(Boolean)) return;
      await this.rest(LOOK_MS);
    }
  }

  /** Waits for this time, or until the run ends. */
  rest(waitMs: number): Promise<void> {
    return delay(waitMs, undefined, { signal: this.#ending.signal }).catch(() => undefined);
  }
}

/**
 * Whether the wait for the node is over: it is ready, or it has ended because it left or was
 * removed.
 */
async function isReady(node: NodeProcess): Promise<boolean> {
  return node.state === "down" || (await node.raft())?.ready === true;
}
