import type { LossTimes } from "./contender.ts";
import type { SwarmEngine } from "./swarm-engine.ts";

/**
 * How often the engines are asked. A measured time may be too long by this interval and the time of
 * one answer.
 */
const EVERY_MS = 200;
const OUTSTANDING = 20;
const LIMIT_MS = 180_000;

export interface LostEngine {
  readonly id: string;
  readonly name: string;
  /** The slots of the engine's tasks. */
  readonly slots: readonly number[];
  /** The ids of all tasks before the fault. */
  readonly before: ReadonlySet<string>;
}

/**
 * Asks the remaining engines until they have reported that the lost engine is down, that all its
 * tasks are replaced, and that the replacements run.
 */
export async function replacedIn(
  left: readonly SwarmEngine[],
  engine: LostEngine,
  sinceMs: number,
  gone: ReadonlySet<string>,
): Promise<LossTimes> {
  const done = Promise.withResolvers<LossTimes>();
  let downMs: number | null = null;
  const committed = new Map<number, number>();
  const running = new Map<number, number>();
  const look = async ({ api }: SwarmEngine): Promise<void> => {
    const [nodes, tasks] = await Promise.all([api.nodes(), api.tasks()]);
    const atMs = performance.now() - sinceMs;
    if (nodes.some(({ ID, Status }) => ID === engine.id && Status.State === "down"))
      downMs ??= atMs;
    for (const { ID, Slot = 0, NodeID = "", Status } of tasks) {
      if (engine.before.has(ID) || NodeID === "" || NodeID === engine.id) continue;
      if (!committed.has(Slot)) committed.set(Slot, atMs);
      if (Status.State === "running" && !gone.has(NodeID) && !running.has(Slot))
        running.set(Slot, atMs);
    }
    const [committedMs, runningMs] = [last(committed, engine), last(running, engine)];
    if (downMs === null || committedMs === null || runningMs === null) return;
    done.resolve({ downMs, committedMs, runningMs });
  };
  const outstanding = new Map<SwarmEngine, number>();
  const ask = (): void => {
    for (const each of left) {
      const count = outstanding.get(each) ?? 0;
      if (count >= OUTSTANDING) continue;
      outstanding.set(each, count + 1);
      // Ignore errors. An engine that knows no leader refuses or does not answer, but all engines
      // are asked again.
      void look(each)
        .catch(() => undefined)
        .then(() => outstanding.set(each, (outstanding.get(each) ?? 0) - 1));
    }
  };
  const asking = setInterval(ask, EVERY_MS);
  const limit = setTimeout(() => {
    const seen = `down ${downMs}, placed ${[...committed.keys()].join(" ")}, run ${[...running.keys()].join(" ")}`;
    done.reject(new Error(`${engine.name} with ${engine.slots.join(" ")} was lost: ${seen}`));
  }, LIMIT_MS);
  try {
    return await done.promise;
  } finally {
    clearInterval(asking);
    clearTimeout(limit);
  }
}

/**
 * The latest time that `seen` has for any slot of the engine; null while a slot is missing from
 * `seen`.
 */
function last(seen: ReadonlyMap<number, number>, { slots }: LostEngine): number | null {
  const times = slots.map((slot) => seen.get(slot)).filter((atMs) => atMs !== undefined);
  return times.length === slots.length ? Math.max(...times) : null;
}
