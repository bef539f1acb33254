import { expect, test } from "vitest";
import { nodeId } from "../../../state/ids.ts";
import { LinkMeter } from "./link-meter.ts";

interface Weather {
  readonly rttMs?: number;
  readonly resent?: number;
}

const STEP_MS = 200;

/** Returns a function that runs a known link for some seconds, and returns its symptoms. */
function link(usualMs = 1): (seconds: number, weather?: Weather) => readonly string[] {
  const meter = new LinkMeter(nodeId("peer"));
  let [now, answers] = [1_000_000, [] as { n: number; atMs: number }[]];
  const run = (
    seconds: number,
    { rttMs = usualMs, resent = 0 }: Weather = {},
  ): readonly string[] => {
    const kinds = new Set<string>();
    for (const endMs = now + 1_000 * seconds; now < endMs; now += STEP_MS) {
      for (const { n, atMs } of answers) if (atMs <= now) meter.answered(n, () => false, atMs);
      answers = [...answers.filter(({ atMs }) => atMs > now), { n: now, atMs: now + rttMs }];
      meter.tick(0, now);
      meter.probed(now, now);
      if (now % 1_000 > 0) continue;
      meter.counted({ sent: 20, resent }, now);
      kinds.add(meter.judge(now)?.kind ?? "fine");
    }
    return [...kinds].filter((kind) => kind !== "fine");
  };
  run(60);
  return run;
}

const OUT = { rttMs: Infinity };
const TROUBLES = {
  outages: (run) => [run(4, OUT), run(6), run(4, OUT), run(2)].flat(),
  loss: (run) => run(10, { resent: 4 }),
  delay: (run) => run(10, { rttMs: 300 }),
} satisfies Record<string, (run: ReturnType<typeof link>) => readonly string[]>;
const PAIRS = Object.entries(TROUBLES).flatMap(([past, before]) =>
  Object.entries(TROUBLES).map(([kind, after]) => ({ past, before, kind, after })),
);

test.for(PAIRS)("a link does not report $kind after $past has ended", ({ before, kind, after }) => {
  const run = link();
  before(run);
  run(60);
  expect([run(0.4, { rttMs: 300 }), run(60)].flat()).toEqual([]);
  expect(new Set(after(run))).toEqual(new Set([kind]));
});

test("a single outage is no symptom", () => {
  const run = link();
  expect([run(20, OUT), run(60)].flat()).toEqual([]);
});

test.for([0, 1, 2, 3, 4])(
  "a pause during probe %i of a new link hides no later delay",
  (paused) => {
    const meter = new LinkMeter(nodeId("peer"));
    for (let n = 0; n < 7; n++) {
      const now = 1_000_000 + 5_000 * n;
      meter.probed(n, now);
      meter.answered(n, () => n === paused, now + (n === paused ? 1_500 : 20));
    }
    expect([meter.usualMs, meter.isLate(300)]).toEqual([20, true]);
  },
);

test.for([5, 10, 30])("a lucky answer every %i s does not make a delay usual", (everyS) => {
  const run = link(150);
  for (let s = 0; s < 180; s += everyS) {
    run(everyS, { rttMs: 400 });
    run(0.2, { rttMs: 320 });
  }
  expect(run(10, { rttMs: 400 })).toEqual(["delay"]);
});
