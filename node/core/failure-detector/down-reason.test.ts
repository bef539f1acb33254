import { expect, it } from "vitest";
import type { Evidence } from "./down-deadline.ts";
import { describeDown } from "./down-reason.ts";

const NOW = 100_000;
const NOTHING: Evidence = {
  managesSinceMs: NOW - 750,
  session: null,
  expectedAtMs: null,
  lostAtMs: null,
  sureSinceMs: null,
  observers: 8,
  suspicions: [],
};

it.each<[string, Partial<Evidence>, string[], string]>([
  [
    "a broken connection",
    { session: { lastHeardMs: NOW - 2_000, brokenAtMs: NOW - 1_540 }, observers: 3 },
    ["n3", "n1", "n4"],
    "its connection to the manager broke 1.5 s ago; not reached by n1, n3 and n4 (3 of 3 observers)",
  ],
  [
    "silence that many observers confirm",
    { session: { lastHeardMs: NOW - 3_700, brokenAtMs: null } },
    ["n5", "n4", "n3", "n2", "n1"],
    "the manager has not heard from it for 3.7 s; not reached by n1, n2, n3 and 2 more (5 of 8 observers)",
  ],
  [
    "silence that no observer confirms",
    { session: { lastHeardMs: NOW - 8_000, brokenAtMs: null } },
    [],
    "the manager has not heard from it for 8.0 s; all its observers reach it (8)",
  ],
  [
    "a node without observers",
    { session: { lastHeardMs: NOW - 4_000, brokenAtMs: null }, observers: 0 },
    [],
    "the manager has not heard from it for 4.0 s; no node that is up observes it",
  ],
  [
    "a node that a new manager never heard from",
    { observers: 2, suspicions: [{ sinceMs: NOW - 4_200 }, { sinceMs: NOW - 4_400 }] },
    ["n2", "n1"],
    "it has not contacted this manager, which was elected 0.8 s ago, and observers have not reached it for 4.4 s; not reached by n1 and n2 (2 of 2 observers)",
  ],
  [
    "a node that a new manager never heard from, and observers reach",
    { managesSinceMs: NOW - 8_000 },
    [],
    "it has not contacted this manager, which was elected 8.0 s ago; all its observers reach it (8)",
  ],
  [
    "a node whose connection broke before the election",
    { lostAtMs: NOW - 2_000, observers: 0 },
    [],
    "it has not contacted this manager, which was elected 0.8 s ago, and its connection to the manager's node broke 2.0 s ago; no node that is up observes it",
  ],
  [
    "a new node that did not start",
    { expectedAtMs: NOW - 4_000, observers: 0 },
    [],
    "it was admitted 4.0 s ago and has not started; no node that is up observes it",
  ],
])("explains why a node is down: %s", (_, evidence, missing, text) => {
  expect(describeDown({ ...NOTHING, ...evidence }, missing, NOW)).toBe(text);
});
