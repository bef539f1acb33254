import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Attempts, type DomainRecord, EMPTY_RECORD } from "./kinds.ts";
import * as plan from "./plan.ts";
import type { Finding, Notes, Situation } from "./plan.ts";
import { codeOf, standingOf } from "./standing.ts";

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const START = 20_000 * DAY;
const LIFE = { fromMs: START, untilMs: START + 90 * DAY };
const PROBLEM = { message: "No", hint: "" };
const PASSED: Finding = { problem: null, nameExists: true };
const ELSEWHERE: Finding = { problem: { message: "Elsewhere", hint: "" }, nameExists: true };
const MOVED: Finding = { problem: { message: "Moved", hint: "" }, nameExists: true };
const MISSING: Finding = { problem: { message: "Missing", hint: "" }, nameExists: false };

function situation(nowMs: number, parts: Partial<Situation> = {}): Situation {
  return {
    nowMs,
    isRouted: true,
    isWildcard: false,
    dns: null,
    authority: { kind: "acme", id: "a" },
    record: EMPTY_RECORD,
    life: null,
    own: [],
    notes: {},
    hasAccount: true,
    unready: () => null,
    orderedAtMs: [],
    ...parts,
  };
}

function issued(obtainedAtMs = START, source: "acme" | "internal" = "acme"): Partial<Situation> {
  const got = { pair: { key: "", chain: "" }, source, authority: "a", obtainedAtMs };
  const record = plan.withIssued(EMPTY_RECORD, got, LIFE);
  return { record, life: LIFE, authority: { kind: source, id: "a" } };
}

function attempted(change: (attempts: Attempts) => Attempts): DomainRecord {
  return { ...EMPTY_RECORD, attempts: change(plan.attemptsAt(EMPTY_RECORD, "a")) };
}

const stepAt = (...given: Parameters<typeof situation>): plan.Step =>
  plan.nextStep(situation(...given));

const codes = (next: (notes: Notes, nowMs: number) => Notes): string => {
  let notes: Notes = {};
  const all = [0, 3_000, 6_000].map((nowMs) =>
    codeOf(situation(nowMs, { notes: (notes = next(notes, nowMs)) })),
  );
  return all.join(" ").replaceAll("certificate-", "");
};

const codesOf = (found: Finding): string =>
  codes(({ probed }, nowMs) => ({ probed: plan.afterProbe(probed, found, nowMs) }));

test("a first error is no failure, and neither is a name that the manager cannot reach", () => {
  expect(codes((notes, nowMs) => plan.afterPause(notes, PROBLEM, nowMs))).toBe(
    "pending pending failed",
  );
  expect(codesOf(MISSING)).toBe("pending failed failed");
  expect(codesOf({ ...ELSEWHERE, isUnreached: true })).toBe("pending pending pending");
});

interface Phase {
  readonly forMs: number;
  readonly finding: Finding;
  readonly isRequested?: boolean;
  readonly isNewManager?: boolean;
}

/** Follows a domain whose every validation fails. Returns the minutes of its orders. */
function failingOrders(phases: readonly Phase[]): readonly number[] {
  const minutes: number[] = [];
  let [nowMs, record, notes] = [START, EMPTY_RECORD, {} as Notes];
  for (const { forMs, finding, isRequested, isNewManager } of phases) {
    const endMs = nowMs + forMs;
    if (isRequested) record = { ...record, isRequested };
    if (isRequested || isNewManager) notes = {};
    while (nowMs < endMs) {
      const step = stepAt(nowMs, { record, notes });
      if (step.kind === "wait") {
        if (step.untilMs <= nowMs) throw new Error("A wait must end in the future");
        nowMs = Math.min(endMs, step.untilMs);
      } else if (step.kind === "probe")
        notes = { probed: plan.afterProbe(notes.probed, finding, nowMs) };
      else {
        const refusal = { problem: PROBLEM, doubt: notes.probed?.problem?.message ?? null };
        const attempts = plan.afterRefusal(plan.attemptsAt(record, "a"), refusal, nowMs);
        record = { ...EMPTY_RECORD, attempts };
        minutes.push((nowMs - START) / MINUTE);
      }
    }
  }
  return minutes;
}

test("no hour has five failed validations, whatever DNS, users and managers do", async () => {
  const phase = fc.record({
    forMs: fc.integer({ min: 1, max: 20 * MINUTE }),
    finding: fc.constantFrom(PASSED, ELSEWHERE, MOVED, MISSING),
    isRequested: fc.boolean(),
    isNewManager: fc.boolean(),
  });
  await fc.assert(
    fc.property(fc.array(phase, { minLength: 10, maxLength: 40 }), (phases) => {
      const minutes = failingOrders(phases);
      const crowded = minutes.filter((at, i) => (minutes[i + 4] ?? Infinity) - at < 59.999);
      expect(crowded).toEqual([]);
    }),
  );
});

test("the backoff grows to a day, and is longer if the probe fails too", () => {
  expect(failingOrders([{ forMs: 2 * DAY, finding: PASSED }])).toEqual([
    0, 2, 12, 42, 102, 222, 462, 942, 2382,
  ]);
  expect(failingOrders([{ forMs: DAY, finding: ELSEWHERE }])).toEqual([3, 63, 183, 423, 903]);
  expect(failingOrders([{ forMs: DAY, finding: MISSING }])).toEqual([]);
});

test("a corrected name ends the backoff, also if the nodes cannot reach its new address", () => {
  for (const finding of [PASSED, MOVED]) {
    const phases = [
      { forMs: 10 * MINUTE, finding: ELSEWHERE },
      { forMs: MINUTE, finding },
    ];
    expect(failingOrders(phases)).toEqual([3, 10]);
  }
});

test("1,000 new domains stay below 300 orders in three hours, and all get their turn", () => {
  const times: number[] = [];
  for (let nowMs = START; times.length < 1_000;) {
    const orderedAtMs = plan.within(times, plan.ORDER_WINDOW_MS, nowMs);
    const notes = { probed: plan.afterProbe(undefined, PASSED, nowMs) };
    const step = stepAt(nowMs, { orderedAtMs, notes });
    if (step.kind === "wait") nowMs = step.untilMs;
    else times.push((nowMs += 100));
  }
  expect(times.filter((atMs, i) => (times[i + 250] ?? Infinity) - atMs < 3 * HOUR)).toEqual([]);
  expect(times.at(-1)).toBeLessThan(START + 10 * HOUR);
});

test("domains that were refused leave orders to the others", () => {
  const orderedAtMs = Array.from({ length: 150 }, () => START);
  const record = attempted((a) => plan.afterRefusal(a, { problem: PROBLEM, doubt: null }, 0));
  expect(stepAt(START, { orderedAtMs })).toEqual({ kind: "probe" });
  expect(standingOf(situation(START, { orderedAtMs, record }))).toMatchObject({
    problem: { message: expect.stringContaining("waits for its turn") },
    nextAttemptAtMs: START + 3 * HOUR,
  });
});

test("the authority's wait holds for a requested renewal, but not for another authority", () => {
  const limit = { atMs: START, untilMs: START + DAY };
  const record = { ...attempted((a) => plan.afterLimit(a, PROBLEM, limit)), isRequested: true };
  expect(stepAt(START, { record })).toEqual({ kind: "wait", untilMs: START + DAY });
  expect(stepAt(START, { record, authority: { kind: "acme", id: "b" } })).toEqual({
    kind: "probe",
  });
});

test("a certificate is renewed after two thirds, or at once for another authority", () => {
  const internal = issued(START, "internal");
  expect(stepAt(START, internal)).toEqual({ kind: "wait", untilMs: START + 60 * DAY });
  expect(stepAt(START + 60 * DAY, internal)).toEqual({ kind: "sign" });
  expect(stepAt(START, issued())).toEqual({ kind: "advice" });
  const other = { ...issued(), authority: { kind: "acme", id: "b" } } as const;
  expect(stepAt(START, other)).toEqual({ kind: "probe" });
  const disabled = { ...issued(), authority: null };
  expect(stepAt(START + 99 * DAY, disabled)).toEqual({ kind: "wait", untilMs: Infinity });
});

test("a user's certificate spares the order until its last 14 days", () => {
  const parts = { own: [LIFE], hasAccount: false };
  expect(stepAt(START, parts)).toEqual({ kind: "wait", untilMs: START + 76 * DAY });
  expect(stepAt(START + 76 * DAY, parts)).toEqual({ kind: "account" });
});

test("the record of a removed domain stays until its certificate expires", () => {
  const parts = { ...issued(), isRouted: false };
  expect(stepAt(START, parts)).toEqual({ kind: "wait", untilMs: LIFE.untilMs });
  expect(stepAt(LIFE.untilMs, parts)).toEqual({ kind: "remove" });
  expect(stepAt(START, { isRouted: false })).toEqual({ kind: "wait", untilMs: Infinity });
});

test("a clock that is ahead causes no stream of renewals, and leaves no wait behind", () => {
  const aheadMs = START + 365 * DAY;
  expect(plan.dueAtMs(situation(aheadMs, issued(aheadMs)))).toBe(aheadMs + 36 * HOUR);
  expect(plan.dueAtMs(situation(START, issued(aheadMs)))).toBe(START + 60 * DAY);
  const record = attempted((a) => plan.afterRefusal(a, { problem: PROBLEM, doubt: null }, aheadMs));
  expect(stepAt(START, { record })).toEqual({ kind: "probe" });
  expect(stepAt(START - DAY, issued(START, "internal"))).toEqual({ kind: "sign" });
});

test("nothing is ordered before the proxies are ready, which is a problem only after a while", () => {
  const parts = { unready: () => ({ reason: "no proxy serves", sinceMs: START }) };
  expect(stepAt(START, parts)).toEqual({ kind: "wait", untilMs: START + 5_000 });
  const { problem } = standingOf(situation(START + MINUTE, parts));
  expect(problem?.message).toBe("The order waits, because no proxy serves");
});

test("advice moves the renewal into its window once, and never into the last tenth", async () => {
  const time = fc.integer({ min: 0, max: 120 * DAY }).map((ms) => START + ms);
  const chance = fc.double({ min: 0, max: 1, noNaN: true });
  await fc.assert(
    fc.property(time, time, time, chance, chance, (presentMs, a, b, first, second) => {
      const window = { fromMs: Math.min(a, b), untilMs: Math.max(a, b) };
      const atMs = plan.advisedAtMs(presentMs, window, LIFE, first);
      expect(atMs).toBeLessThanOrEqual(Math.min(window.untilMs, START + 81 * DAY));
      expect(atMs).toBeGreaterThanOrEqual(Math.min(window.fromMs, START + 81 * DAY));
      expect(plan.advisedAtMs(atMs, window, LIFE, second)).toBe(atMs);
    }),
  );
});

test("a challenge is triggered again only when the earlier request must have been lost", () => {
  const triggeredAtMs: number[] = [];
  for (let nowMs = START; nowMs < START + HOUR; nowMs += 1_000)
    if (plan.isTriggerDue({ url: "", key: "", doubt: null, triggeredAtMs }, nowMs))
      triggeredAtMs.unshift(nowMs);
  expect(triggeredAtMs.map((atMs) => (atMs - START) / MINUTE)).toEqual([21, 5, 1, 0]);
});

test("an order that the authority does not find is explained, and kept for ten minutes", () => {
  const record = attempted((a) => ({ ...a, order: { url: "", key: "", doubt: null } }));
  const seen = new Set<string>();
  let nowMs = START;
  for (let notes = plan.afterLook({}, "missing", nowMs); notes?.pause !== undefined;) {
    const now = situation(nowMs, { record, notes });
    expect(standingOf(now).problem?.message).toContain("does not find the order");
    seen.add(codeOf(now));
    nowMs = notes.pause.untilMs;
    notes = plan.afterLook(notes, "missing", nowMs);
  }
  expect(Math.floor((nowMs - START) / MINUTE)).toBe(10);
  expect([...seen]).toEqual(["certificate-pending", "certificate-failed"]);
});

test("the wait after four lost orders has a reason and an end", () => {
  const record = attempted((a) => [0, 1, 2, 3].reduce((b, ms) => plan.afterLoss(b, START + ms), a));
  const notes = { probed: plan.afterProbe(undefined, PASSED, START) };
  expect(standingOf(situation(START + 5, { record, notes }))).toMatchObject({
    problem: { message: expect.stringContaining("four orders") },
    nextAttemptAtMs: START + HOUR,
  });
});

test("a wildcard without the DNS challenge says what to do, unless a user or the cluster signs it", () => {
  const wildcard = situation(START, { isWildcard: true });
  expect(plan.nextStep(wildcard)).toEqual({ kind: "wait", untilMs: Infinity });
  expect(standingOf(wildcard).problem?.hint).toContain("--dns PROVIDER");
  expect(codeOf(wildcard)).toBe("certificate-missing");
  expect(standingOf({ ...wildcard, own: [LIFE] }).problem).toBeNull();
  const internal = { ...wildcard, authority: { kind: "internal", id: "a" } } as const;
  expect(plan.nextStep(internal)).toEqual({ kind: "sign" });
});

test("the DNS challenge needs no probe and no proxy, and other settings end its backoff", () => {
  const parts = { dns: "1", unready: () => ({ reason: "no proxy serves", sinceMs: 0 }) };
  expect(stepAt(START, parts)).toEqual({ kind: "order" });
  const refusal = { problem: PROBLEM, doubt: null, dns: "1" };
  const record = attempted((a) => plan.afterRefusal(a, refusal, START));
  expect(stepAt(START, { ...parts, record })).toEqual({
    kind: "wait",
    untilMs: START + 2 * MINUTE,
  });
  expect(stepAt(START, { record, dns: "2" })).toEqual({ kind: "order" });
  expect(stepAt(START, { record })).toEqual({ kind: "probe" });
});

const isReliable = (parts: Partial<Situation>): boolean =>
  plan.isReliable(situation(START, { isWildcard: true, dns: "1", ...parts }));
const ORDER = { url: "", key: "", doubt: null };

test("domains rely on their wildcard through a short wait, but not through a long one", () => {
  const limited = (forMs: number): DomainRecord =>
    attempted((a) => plan.afterLimit(a, PROBLEM, { atMs: START, untilMs: START + forMs }));
  expect(isReliable({ record: limited(10 * MINUTE) })).toBe(true);
  expect(isReliable({ record: limited(DAY) })).toBe(false);
  expect(isReliable({ record: limited(DAY), nowMs: START + DAY })).toBe(true);
  expect([{ dns: null }, { isRouted: false }].filter(isReliable)).toEqual([]);
});

test("domains order their own only while the authority's refusal of the wildcard stands", () => {
  const refusal = { problem: PROBLEM, doubt: null, dns: "1" };
  const record = attempted((a) => plan.afterRefusal(a, refusal, START));
  expect(isReliable({ record })).toBe(false);
  expect(isReliable({ record, dns: "2" })).toBe(true);
  const again = attempted((a) => ({ ...plan.afterRefusal(a, refusal, START), order: ORDER }));
  expect(isReliable({ record: again })).toBe(true);
  const ofLego = attempted((a) => plan.afterRefusal(a, { ...refusal, isUnpublished: true }, START));
  expect(isReliable({ record: ofLego })).toBe(true);
});

test("no record is needed without a route, an authority or the DNS challenge", () => {
  const all = [{}, { isRouted: false }, { authority: null }, { dns: null }];
  expect(all.filter((it) => plan.needsRecord(situation(START, { dns: "1", ...it })))).toEqual([{}]);
});

test("an order is looked at every minute and explained, although the authority asks for a day", () => {
  const record = attempted((a) => ({ ...a, order: ORDER }));
  let [nowMs, silentMs] = [START, 0];
  for (let notes = plan.afterLook({}, { waitMs: DAY }, nowMs); notes?.pause !== undefined;) {
    expect(notes.pause.untilMs - nowMs).toBe(MINUTE);
    if (standingOf(situation(nowMs, { record, notes })).problem === null) silentMs += MINUTE;
    nowMs = notes.pause.untilMs;
    notes = plan.afterLook(notes, { waitMs: DAY }, nowMs);
  }
  expect([silentMs, nowMs - START]).toEqual([MINUTE, HOUR + MINUTE]);
});

test("a wrong name is promised its order at once, unless a backoff holds", () => {
  const notes = { probed: plan.afterProbe(undefined, ELSEWHERE, START) };
  expect(standingOf(situation(START, { notes }))).toMatchObject({
    problem: { hint: expect.stringContaining("as soon as it is right") },
    nextAttemptAtMs: null,
  });
  const record = attempted((a) => plan.afterRefusal(a, { problem: PROBLEM, doubt: null }, START));
  expect(standingOf(situation(START, { notes, record })).problem?.hint).toBe("");
});
