/* The arithmetic of plots: their axes, and which steps the user has chosen. */

const MINUTE_MS = 60_000;
const TICKS_MS = [0.25, 1, 2, 15, 60, 120, 360].map((minutes) => minutes * MINUTE_MS);
const MAX_TICKS = 5;
/** The logs of a single step begin and end this much beyond it. */
const AROUND_MS = 30_000;
const PAGE_STEPS = 15;
/** The label of a mark needs this share of the width. */
const LABEL_SHARE = 0.1;

/** The steps from `anchor` to `at`, by their times, so that they stay while the plot moves. */
export interface Selection {
  readonly anchorMs: number;
  readonly atMs: number;
}

/** A round value above `peak`. With a `unit` of 1,024, it is round in GiB too. */
export function topOf(peak: number, unit: number): number {
  const wanted = peak * 1.25;
  const scale = wanted >= unit ? unit ** Math.floor(Math.log(wanted) / Math.log(unit)) : 1;
  const power = scale * 10 ** Math.floor(Math.log10(wanted / scale));
  return power * ([1, 1.5, 2, 3, 4, 6, 8].find((each) => each * power >= wanted) ?? 10);
}

/** Round times in the zone that is `offsetMs` ahead of UTC. Their labels fit between the edges. */
export function ticksOf(fromMs: number, toMs: number, offsetMs: number): readonly number[] {
  const spanMs = toMs - fromMs;
  const tickMs = TICKS_MS.find((each) => spanMs / each <= MAX_TICKS) ?? spanMs;
  const firstMs = Math.ceil((fromMs + offsetMs) / tickMs) * tickMs - offsetMs;
  return Array.from({ length: MAX_TICKS + 1 }, (_, at) => firstMs + at * tickMs).filter(
    (atMs) => Math.min(atMs - fromMs, toMs - atMs) > 0.06 * spanMs,
  );
}

/** A label for each run of marks that are too close for their own. `shares` are their places. */
export function labelsOf(
  marks: readonly { readonly job: string; readonly version: number }[],
  shares: readonly number[],
): readonly (string | null)[] {
  const begins = (at: number): boolean => (shares[at] ?? 0) - (shares[at - 1] ?? -1) >= LABEL_SHARE;
  return marks.map(({ job, version }, at) => {
    if (!begins(at)) return null;
    const end = marks.findIndex((_, other) => other > at && begins(other));
    const run = marks.slice(at, end < 0 ? undefined : end);
    if (run.some((mark) => mark.job !== job)) return `${run.length}×`;
    return run.length === 1 ? `v${version}` : `v${version}–${run.at(-1)?.version}`;
  });
}

/** The step that has this time, or the first one. */
export function stepAt(timesMs: readonly number[], atMs: number): number {
  return Math.max(
    0,
    timesMs.findLastIndex((each) => each <= atMs),
  );
}

/** The step to which a key leads. Null for a key that does not move. */
export function stepAfter(key: string, step: number, steps: number): number | null {
  const moves = new Map([
    ["ArrowLeft", -1],
    ["ArrowDown", -1],
    ["ArrowRight", 1],
    ["ArrowUp", 1],
    ["PageDown", -PAGE_STEPS],
    ["PageUp", PAGE_STEPS],
    ["Home", -steps],
    ["End", steps],
  ]);
  const move = moves.get(key);
  return move === undefined ? null : Math.min(steps - 1, Math.max(0, step + move));
}

export function logRange(
  { anchorMs, atMs }: Selection,
  stepMs: number,
): { readonly sinceMs: number; readonly untilMs: number } {
  const aroundMs = anchorMs === atMs ? AROUND_MS : 0;
  return {
    sinceMs: Math.min(anchorMs, atMs) - aroundMs,
    untilMs: Math.max(anchorMs, atMs) + stepMs + aroundMs,
  };
}
