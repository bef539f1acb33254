interface Timed {
  readonly timeMs: number;
}

/** Batches of items in the order of their times. */
export type TimedSource<Item> = AsyncIterable<readonly Item[]> & {
  /** No item is older than this. The source is not opened before the merge has come this far. */
  readonly firstMs?: number;
};

interface Head<Item> {
  readonly batches: AsyncIterator<readonly Item[]>;
  batch: readonly Item[];
  index: number;
}

/**
 * Merges sources by time, and reads one batch of each ahead. Items with the same time come in the
 * order in which their sources were opened.
 */
export async function* mergeByTime<Item extends Timed>(
  sources: readonly TimedSource<Item>[],
): AsyncGenerator<readonly Item[], void, undefined> {
  const firstMsOf = (source?: TimedSource<Item>): number =>
    source === undefined ? Infinity : (source.firstMs ?? 0);
  const unopened = sources.toSorted((a, b) => firstMsOf(a) - firstMsOf(b)).toReversed();
  let heads: Head<Item>[] = [];
  try {
    while (heads.length + unopened.length > 0) {
      const merged = takeBefore(heads, firstMsOf(unopened.at(-1)));
      if (merged.length > 0) yield merged;
      if (heads.every(hasItem)) {
        const dueMs = firstMsOf(unopened.at(-1));
        const due = unopened.splice(unopened.findLastIndex((next) => firstMsOf(next) > dueMs) + 1);
        for (const source of due.toReversed())
          heads.push({ batches: source[Symbol.asyncIterator](), batch: [], index: 0 });
      }
      await Promise.all(heads.filter((head) => !hasItem(head)).map((head) => refill(head)));
      heads = heads.filter(hasItem);
    }
  } finally {
    // A source that waits for data ends only when its signal aborts, so this does not wait.
    for (const { batches } of heads) batches.return?.().catch(() => undefined);
  }
}

function hasItem({ batch, index }: Head<unknown>): boolean {
  return index < batch.length;
}

async function refill<Item>(head: Head<Item>): Promise<void> {
  while (!hasItem(head)) {
    const next = await head.batches.next();
    if (next.done === true) return;
    [head.batch, head.index] = [next.value, 0];
  }
}

/** Takes items in order, until a head is empty or the next item is later than `limitMs`. */
function takeBefore<Item extends Timed>(heads: readonly Head<Item>[], limitMs: number): Item[] {
  const taken: Item[] = [];
  for (;;) {
    let first: { readonly head: Head<Item>; readonly item: Item } | null = null;
    for (const head of heads) {
      const item = head.batch[head.index];
      if (item === undefined) return taken;
      if (first === null || item.timeMs < first.item.timeMs) first = { head, item };
    }
    if (first === null || first.item.timeMs > limitMs) return taken;
    taken.push(first.item);
    first.head.index += 1;
  }
}
