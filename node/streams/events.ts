import type { StateEvent } from "../../state/outcome.ts";
import { z } from "zod";
import { swarmEventSchema } from "../../state/schemas/swarm.ts";
import { eventSchema, type EventView } from "../../contract/cluster.ts";

/** How many events wait for one reader. */
const MAX_QUEUED = 10_000;

/** An event with the parts that only the Docker API shows. */
export type FedEvent = EventView & Pick<StateEvent, "swarm" | "isSwarmOnly">;

export const fedEventSchema: z.ZodType<FedEvent> = eventSchema.and(
  z.object({
    swarm: z.array(swarmEventSchema).optional(),
    isSwarmOnly: z.literal(true).optional(),
  }),
);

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
 * applies them, until `signal` aborts. Events of one log index stay together. A reader that falls
 * far behind goes on with the events that the node has kept.
 */
export async function* eventFeed(
  source: EventSource,
  since: number,
  signal: AbortSignal,
): AsyncGenerator<StateEvent> {
  // Null means that the next events must come from the node.
  let queue: StateEvent[] | null = null;
  let lastIndex = since;
  let changed = Promise.withResolvers<void>();
  const onAbort = (): void => changed.resolve();
  const unwatch = source.watch((events) => {
    if (queue !== null && queue.length > MAX_QUEUED) queue = null;
    // A node that is catching up may apply entries that are older than `since`.
    for (const event of events) if (event.index > lastIndex) queue?.push(event);
    changed.resolve();
  });
  signal.addEventListener("abort", onAbort);
  try {
    while (!signal.aborted) {
      const batch: readonly StateEvent[] = queue ?? source.node.eventsSince(lastIndex);
      lastIndex = batch.at(-1)?.index ?? lastIndex;
      changed = Promise.withResolvers();
      queue = [];
      yield* batch;
      await changed.promise;
    }
  } finally {
    unwatch();
    signal.removeEventListener("abort", onAbort);
  }
}
