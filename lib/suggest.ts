/**
 * Returns the candidate that a mistyped name most likely means, or null if none is similar enough.
 * Ignores case. The first letter must match, because a typo rarely changes it. Names that differ
 * only in their digits (`web-1`, `web-2`) do not count as similar, because they usually mean
 * different things.
 */
export function suggest(name: string, candidates: Iterable<string>): string | null {
  const wanted = name.toLowerCase();
  let best: string | null = null;
  let bestDistance = Math.floor(wanted.length / 3) + 1;
  for (const candidate of candidates) {
    const known = candidate.toLowerCase();
    if (Math.abs(known.length - wanted.length) >= bestDistance) continue;
    if (known[0] !== wanted[0] || differsInDigits(known, wanted)) continue;
    // Of two equally near names, a typo more likely means the one of its own length.
    const distance = editDistance(wanted, known) + (known.length === wanted.length ? 0 : 0.5);
    if (distance < bestDistance) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

function differsInDigits(a: string, b: string): boolean {
  return a !== b && a.replaceAll(/\d+/g, "") === b.replaceAll(/\d+/g, "");
}

/**
 * Returns a hint for an unknown name: a similar name, if there is one, and the command that lists
 * all names.
 */
export function didYouMean(name: string, candidates: Iterable<string>, listing: string): string {
  const similar = suggest(name, candidates);
  return similar === null
    ? `See \`${listing}\`.`
    : `Did you mean "${similar}"? See \`${listing}\`.`;
}

/**
 * Returns how many characters to insert, delete, replace or swap with their neighbour to turn one
 * text into the other (optimal string alignment distance).
 */
export function editDistance(a: string, b: string): number {
  let twoBack: readonly number[] = [];
  let previous: readonly number[] = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const replaced = (previous[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1);
      const swapped =
        a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1] ? (twoBack[j - 2] ?? j) + 1 : replaced;
      row.push(Math.min(replaced, swapped, (previous[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1));
    }
    twoBack = previous;
    previous = row;
  }
  return previous[b.length] ?? 0;
}
