/** How one list has become another: at `start`, `come` has taken the place of `gone`. */
export interface ListChange<Item> {
  readonly start: number;
  readonly gone: readonly Item[];
  readonly come: readonly Item[];
}

/**
 * Leaves out the items that both lists have at their start and at their end. It compares by
 * identity, so `gone` and `come` may have equal items, and more of them after a snapshot.
 */
export function listChange<Item>(
  before: readonly Item[],
  after: readonly Item[],
): ListChange<Item> {
  if (before === after) return { start: before.length, gone: [], come: [] };
  const shorter = Math.min(before.length, after.length);
  let [start, kept] = [0, 0];
  while (start < shorter && before[start] === after[start]) start++;
  while (
    start + kept < shorter &&
    before[before.length - 1 - kept] === after[after.length - 1 - kept]
  )
    kept++;
  const middle = (list: readonly Item[]): Item[] => list.slice(start, list.length - kept);
  return { start, gone: middle(before), come: middle(after) };
}
