import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  OBSERVERS_ENOUGH,
  SESSION_ALONE_MS,
  SESSION_BROKEN_MS,
  SESSION_GRACE_MS,
  SESSION_MISSED_MS,
  SESSION_SILENT_MS,
  START_GRACE_MS,
} from "../timing.ts";
import { downAtMs, type Evidence, soonestDownAtMs } from "./down-deadline.ts";

const NOTHING: Evidence = {
  managesSinceMs: 100_000,
  session: null,
  expectedAtMs: null,
  lostAtMs: null,
  sureSinceMs: null,
  observers: 8,
  suspicions: [],
};

function suspicions(count: number, sinceMs = 90_000): Evidence["suspicions"] {
  return Array.from({ length: count }, (_, i) => ({ sinceMs: sinceMs + i }));
}

describe("a node whose session is silent", () => {
  const silent = { ...NOTHING, session: { lastHeardMs: 200_000, brokenAtMs: null } };

  it.each([
    { observers: 8, missing: 0, waits: SESSION_ALONE_MS },
    { observers: 8, missing: 1, waits: SESSION_SILENT_MS },
    { observers: 8, missing: OBSERVERS_ENOUGH - 1, waits: SESSION_SILENT_MS },
    { observers: 8, missing: OBSERVERS_ENOUGH, waits: SESSION_MISSED_MS },
    { observers: 4, missing: 2, waits: SESSION_SILENT_MS },
    { observers: 4, missing: 3, waits: SESSION_MISSED_MS },
    { observers: 3, missing: 2, waits: SESSION_MISSED_MS },
    { observers: 2, missing: 1, waits: SESSION_SILENT_MS },
    { observers: 2, missing: 2, waits: SESSION_MISSED_MS },
    { observers: 1, missing: 1, waits: SESSION_MISSED_MS },
    { observers: 0, missing: 0, waits: SESSION_SILENT_MS },
  ])(
    "is down after $waits ms when $missing of $observers observers have suspicions",
    ({ observers, missing, waits }) => {
      const at = downAtMs({ ...silent, observers, suspicions: suspicions(missing) });
      expect(at).toBe(200_000 + waits);
    },
  );
});

describe("a node whose stream broke", () => {
  const broken = { ...NOTHING, session: { lastHeardMs: 200_000, brokenAtMs: 200_300 } };

  it("has time to restart when one observer has a suspicion too", () => {
    expect(downAtMs({ ...broken, suspicions: suspicions(1) })).toBe(200_300 + SESSION_BROKEN_MS);
  });

  it("has more time when observers reach it, because only its link to the manager is broken", () => {
    expect(downAtMs(broken)).toBe(200_300 + SESSION_ALONE_MS);
  });
});

describe("a node without a session with a new manager", () => {
  it("is down as soon as it could have opened one, if enough observers have had suspicions for long", () => {
    const at = downAtMs({ ...NOTHING, suspicions: suspicions(3) });
    expect(at).toBe(100_000 + SESSION_BROKEN_MS / 2);
  });

  it.each([
    { sureSinceMs: 90_000, waits: 0 },
    { sureSinceMs: 99_900, waits: SESSION_BROKEN_MS / 2 - 100 },
    { sureSinceMs: 100_100, waits: SESSION_BROKEN_MS / 2 },
  ])(
    "is down $waits ms after the election if the manager's own suspicion is from $sureSinceMs",
    ({ sureSinceMs, waits }) => {
      const missed = { ...NOTHING, sureSinceMs };
      expect(downAtMs({ ...missed, suspicions: suspicions(3) })).toBe(100_000 + waits);
      expect(downAtMs({ ...missed, lostAtMs: 90_000, suspicions: suspicions(3) })).toBe(
        100_000 + waits,
      );
    },
  );

  it("is not down at once because of the manager's own suspicion alone", () => {
    const missed = { ...NOTHING, sureSinceMs: 90_000 };
    expect(downAtMs({ ...missed, suspicions: suspicions(1) })).toBe(100_000 + SESSION_GRACE_MS);
    const few = { ...missed, observers: 1, suspicions: suspicions(1) };
    expect(downAtMs(few)).toBe(100_000 + SESSION_BROKEN_MS / 2);
    expect(downAtMs({ ...few, lostAtMs: 90_000 })).toBe(100_000 + SESSION_BROKEN_MS / 2);
  });

  it("has time to restart after the first suspicion", () => {
    expect(downAtMs({ ...NOTHING, suspicions: suspicions(3, 99_800) })).toBe(
      99_800 + SESSION_BROKEN_MS,
    );
    expect(downAtMs({ ...NOTHING, lostAtMs: 99_900, suspicions: suspicions(1) })).toBe(
      99_900 + SESSION_BROKEN_MS,
    );
  });

  it("has the grace time if some observers have suspicions, and more if none has", () => {
    expect(downAtMs({ ...NOTHING, suspicions: suspicions(1) })).toBe(100_000 + SESSION_GRACE_MS);
    expect(downAtMs(NOTHING)).toBe(100_000 + SESSION_ALONE_MS);
    expect(downAtMs({ ...NOTHING, lostAtMs: 60_000 })).toBe(100_000 + SESSION_ALONE_MS);
  });

  it("has the grace time after its admission, whatever observers report", () => {
    const newcomer = { ...NOTHING, expectedAtMs: 150_000, suspicions: suspicions(8) };
    expect(downAtMs(newcomer)).toBe(150_000 + START_GRACE_MS);
  });
});

describe("the earliest time", () => {
  const atMs = fc.integer({ min: 0, max: 20_000 });
  const evidence = fc.record({
    managesSinceMs: atMs,
    session: fc.option(fc.record({ lastHeardMs: atMs, brokenAtMs: fc.option(atMs) })),
    expectedAtMs: fc.option(atMs),
    lostAtMs: fc.option(atMs),
    sureSinceMs: fc.option(atMs),
    observers: fc.integer({ min: 0, max: 8 }),
    suspicions: fc.array(fc.record({ sinceMs: atMs }), { maxLength: 8 }),
  });

  it("is never later than the deadline, whatever observers report", async () => {
    await fc.assert(
      fc.property(evidence, (any) => {
        expect(soonestDownAtMs(any)).toBeLessThanOrEqual(downAtMs(any));
      }),
    );
  });

  it("is the deadline if all observers have had suspicions for long", async () => {
    await fc.assert(
      fc.property(evidence, (any) => {
        const agreed = { ...any, lostAtMs: null, observers: 8, suspicions: suspicions(8, -10_000) };
        expect(soonestDownAtMs(agreed)).toBe(downAtMs(agreed));
      }),
    );
  });
});
