const BATCH_ITEMS = 500;
const BATCH_CHARACTERS = 256 * 1024;

/**
 * Groups the lines of a source that ends by itself. If the source fails, its earlier lines are
 * yielded before its error is thrown.
 */
export async function* inBatches<Line extends { readonly text: string }>(
  lines: AsyncIterable<Line>,
): AsyncGenerator<readonly Line[], void, undefined> {
  let batch: Line[] = [];
  let characters = 0;
  try {
    for await (const line of lines) {
      characters += line.text.length;
      if (batch.push(line) < BATCH_ITEMS && characters < BATCH_CHARACTERS) continue;
      yield batch;
      [batch, characters] = [[], 0];
    }
  } catch (error) {
    if (batch.length > 0) yield batch;
    throw error;
  }
  if (batch.length > 0) yield batch;
}

/** Yields the last `count` items of a source, or all of them if `count` is null. */
export async function* lastOf<Item>(
  items: AsyncIterable<Item>,
  count: number | null,
): AsyncGenerator<Item, void, undefined> {
  if (count === null) return yield* items;
  const kept: Item[] = [];
  for await (const item of items) if (kept.push(item) > 2 * count) kept.splice(0, count + 1);
  yield* kept.slice(Math.max(0, kept.length - count));
}
