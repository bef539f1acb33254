/** The wait before a retry: `firstMs`, doubled so many `times`, up to `longestMs`. */
export function backoffMs(firstMs: number, times: number, longestMs: number): number {
  let delayMs = firstMs;
  for (let i = 0; i < times && delayMs < longestMs; i++) delayMs *= 2;
  return Math.min(delayMs, longestMs);
}
