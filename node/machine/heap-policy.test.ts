import { expect, test } from "vitest";
import { HeapPolicy } from "./heap-policy.ts";

/** Takes a look for each letter, calm or busy, and returns the first letters of the steps. */
function steps(policy: HeapPolicy, looks: string, residentBytes: number): string {
  return looks.replaceAll(/./g, (look) =>
    policy.look(look === "B" ? 0.9 : 0.05, residentBytes).charAt(0),
  );
}

/** The calm looks that are one too few to end a burst, and the steps for them. */
const [PAUSE, WAITS] = [".".repeat(14), "w".repeat(14)];

function settled(): HeapPolicy {
  const policy = new HeapPolicy();
  expect(steps(policy, `${PAUSE}....`, 100)).toBe(`${WAITS}cccw`);
  return policy;
}

test("a node collects only after a burst has ended, and not in its short pauses", () => {
  expect(steps(settled(), `B${PAUSE}B${PAUSE}....`, 200)).toBe(`w${WAITS}w${WAITS}cccw`);
});

test("a burst that left nothing behind costs no collection", () => {
  expect(steps(settled(), `B${PAUSE}..`, 104)).toBe(`w${WAITS}ww`);
});

test("slow growth is collected too, counted from the smallest size", () => {
  const policy = settled();
  expect([80, 83, 86].map((bytes) => steps(policy, ".", bytes))).toEqual(["w", "w", "c"]);
});

test("collections that keep the node busy and free nothing do not go on for ever", () => {
  expect(steps(settled(), `${`.B${PAUSE}`.repeat(3)}..`, 200)).toBe(`${`cw${WAITS}`.repeat(3)}ww`);
});
