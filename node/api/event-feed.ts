import type { StateEvent } from "../../state/outcome.ts";

/** A node whose applied events can be read and watched. */
export interface EventSource {
  readonly node: { eventsSince(index: number): readonly StateEvent[] };
  /**
   * Calls `watcher` with each batch of events that the node applies. Returns a function that
   * unsubscribes.
   */
  watch(watcher: (events: readonly StateEvent[]) => void): () => void;
}

/**
 * Yields the events after the log index `since`, oldest first, and then new events as the node
 * applies them, until `signal` aborts. Events of one log index stay together.
 */
export async function* eventFeed(
  source: EventSource,
  since: number,
  signal: AbortSignal,
): AsyncGenerator<StateEvent> {
  let queue: StateEvent[] = [...source.node.eventsSince(since)];
  let changed = Promise.withResolvers<void>();
  const onAbort = (): void => changed.resolve();
  const unwatch = source.watch((events) => {
    // A node that is catching up may apply entries that are older than `since`.
    for (const event of events) if (event.index > since) queue.push(event);
    changed.resolve();
  });
  signal.addEventListener("abort", onAbort);
  try {
    while (!signal.aborted) {
      const batch = queue;
      queue = [];
      yield* batch;
      if (queue.length === 0 && !signal.aborted) {
        changed = Promise.withResolvers();
        await changed.promise;
      }
    }
  } finally {
    unwatch();
    signal.removeEventListener("abort", onAbort);
  }
}
