const UNITS_NS: ReadonlyMap<string, bigint> = new Map([
  ["us", 1_000n],
  ["µs", 1_000n],
  ["ms", 1_000_000n],
  ["s", 1_000_000_000n],
  ["m", 60_000_000_000n],
  ["h", 3_600_000_000_000n],
  ["d", 86_400_000_000_000n],
]);
/** A year in milliseconds has 11 digits. */
const DURATION = /^(?:\d{10,11}ms|\d{1,9}(?:\.\d{1,9})?(?:us|µs|ms|s|m|h|d))+$/;
const PART = /(\d+)(?:\.(\d+))?(us|µs|ms|s|m|h|d)/g;
/** Longer texts are refused without parsing them, because no sensible duration is this long. */
const MAX_LENGTH = 64;

/** Writes a duration exactly, in the largest unit that needs no fraction. */
export function shortDuration(ms: number): string {
  if (ms === 0) return "0s";
  const ns = BigInt(ms) * 1_000_000n;
  const [unit, unitNs] = [...UNITS_NS].findLast(([, each]) => ns % each === 0n) ?? ["ns", 1n];
  return `${ns / unitNs}${unit}`;
}

/**
 * Parses a duration such as `500ms`, `1.5s` or `1h30m` into whole milliseconds, rounded up. Returns
 * null for any other text, such as a number without a unit.
 */
export function parseDurationMs(text: string): number | null {
  if (text.length > MAX_LENGTH || !DURATION.test(text)) return null;
  let totalNs = 0n;
  for (const [, whole = "", fraction = "", unit = ""] of text.matchAll(PART)) {
    const unitNs = UNITS_NS.get(unit) ?? 0n;
    // This uses integers, because 1.1 hours as a floating-point number would be rounded up to
    // 3,960,001 ms.
    totalNs += BigInt(whole) * unitNs + (BigInt(fraction.padEnd(9, "0")) * unitNs) / 1_000_000_000n;
  }
  const durationMs = Number((totalNs + 999_999n) / 1_000_000n);
  return Number.isSafeInteger(durationMs) ? durationMs : null;
}
