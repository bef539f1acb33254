import { describe, expect, it } from "vitest";
import { Prng } from "../../lib/prng.ts";
import { linearizableByBruteForce } from "./brute-force.ts";
import { checkLinearizable } from "./checker.ts";
import type { Input, Operation, Output } from "./history.ts";
import { describeOperation, versionTold } from "./history.ts";
import { cheapViolation } from "./oracle.ts";
import type { RegisterWorkload } from "./simulated-register.ts";
import { randomHistory } from "./simulated-register.ts";

const SMALL: RegisterWorkload = {
  operations: 6,
  clients: 3,
  unknownPerMille: 200,
  values: null,
  versions: true,
  removePerMille: 0,
  fault: null,
  faultPerMille: 0,
};

/**
 * The faults of a register, each with the minimum number of small histories, out of 1,500, that
 * must reveal it. The minimum is 0 for a duplicated write, which is rarely visible.
 */
const FAULTS = [
  ["stale read", 10],
  ["lost write", 10],
  ["write made twice", 0],
] as const;

const WORKLOADS: Readonly<Record<string, RegisterWorkload>> = {
  "unique values, versions": SMALL,
  "few values, versions": { ...SMALL, values: 2 },
  "unique values, versions, removes": { ...SMALL, removePerMille: 200 },
  "few values, versions, removes": { ...SMALL, values: 2, removePerMille: 200 },
  "mostly unknown, versions": { ...SMALL, unknownPerMille: 700, values: 3 },
  "mostly unknown, versions, removes": {
    ...SMALL,
    unknownPerMille: 700,
    values: 3,
    removePerMille: 200,
  },
  "unique values, plain": { ...SMALL, versions: false },
  "few values, plain, removes": { ...SMALL, versions: false, values: 2, removePerMille: 100 },
};

/**
 * Checks that the checker agrees with brute force and that the cheap checks report no false
 * violations. Returns whether the history is linearizable.
 */
function compare(history: readonly Operation[], from: string): boolean {
  const expected = linearizableByBruteForce(history);
  const { kind } = checkLinearizable(history);
  const cheap = cheapViolation(history);
  if (kind !== (expected ? "linearizable" : "violated") || (expected && cheap !== null)) {
    const lines = history.map(describeOperation).join("\n");
    throw new Error(`${from}: ${kind}, ${cheap ?? "no cheap violation"}, of\n${lines}`);
  }
  return expected;
}

describe.each(Object.entries(WORKLOADS))("tiny histories: %s", (name, workload) => {
  it("histories of a correct register are linearizable", () => {
    for (let seed = 0; seed < 1_000; seed += 1) {
      expect(compare(randomHistory(new Prng(seed), workload), `${name}, ${seed}`)).toBe(true);
    }
  });

  it.each(FAULTS)(
    "the checker agrees with brute force on a register with a fault: %s",
    (fault, least) => {
      const judged = { good: 0, bad: 0 };
      const broken = { ...workload, fault, faultPerMille: 300 };
      for (let seed = 0; seed < 1_500; seed += 1) {
        const history = randomHistory(new Prng(seed), broken);
        judged[compare(history, `${name}, ${fault}, ${seed}`) ? "good" : "bad"] += 1;
      }
      expect(judged.good).toBeGreaterThan(100);
      expect(judged.bad).toBeGreaterThanOrEqual(least);
    },
  );

  it("the checker agrees with brute force on histories with a changed answer", () => {
    const judged = { good: 0, bad: 0 };
    for (let seed = 0; seed < 1_500; seed += 1) {
      const prng = new Prng(seed);
      const mutant = mutate(prng, randomHistory(prng, workload));
      judged[compare(mutant, `${name}, ${seed}`) ? "good" : "bad"] += 1;
    }
    expect(Math.min(judged.good, judged.bad)).toBeGreaterThan(100);
  });

  it("the checker agrees with brute force on random histories", () => {
    const judged = { good: 0, bad: 0 };
    for (let seed = 0; seed < 3_000; seed += 1) {
      const history = fiction(new Prng(seed), workload);
      judged[compare(history, `${name}, ${seed}`) ? "good" : "bad"] += 1;
    }
    expect(Math.min(judged.good, judged.bad)).toBeGreaterThan(100);
  });
});

/** Replaces one answer with a random one, or swaps the answers of two operations. */
function mutate(prng: Prng, history: readonly Operation[]): readonly Operation[] {
  const answered = history.filter(({ output }) => output !== null);
  if (answered.length === 0) return history;
  const operation = prng.pick(answered);
  const { input, output } = operation;
  const alike = answered.filter((each) => each.input.kind === input.kind);
  const other = prng.pick(alike);
  if (other !== operation && prng.chance(600)) {
    return history.map((each) => {
      if (each === operation) return { ...each, output: other.output };
      return each === other ? { ...each, output } : each;
    });
  }
  const versions = versionTold(operation) !== null;
  const wrong = fictitiousOutput(prng, input, versions);
  return history.map((each) => (each === operation ? { ...each, output: wrong } : each));
}

function found(prng: Prng, version: number | null): Output {
  return { kind: "found", value: `v${prng.between(0, 2)}`, version };
}

/** Returns a history with random requests, answers and times. Many of the times are equal. */
function fiction(prng: Prng, workload: RegisterWorkload): Operation[] {
  const { versions, values, removePerMille, unknownPerMille } = workload;
  const count = prng.between(2, 7);
  return Array.from({ length: count }, (_, serial): Operation => {
    const calledAt = prng.below(6);
    const value = `v${values === null ? serial : prng.below(values)}`;
    const input = fictitiousInput(prng, value, versions, removePerMille);
    const isUnknown = input.kind !== "get" && prng.chance(unknownPerMille);
    return {
      client: `c${serial}`,
      key: "k",
      calledAt,
      returnedAt: isUnknown ? null : calledAt + prng.below(4),
      input,
      output: isUnknown ? null : fictitiousOutput(prng, input, versions),
    };
  });
}

function fictitiousInput(
  prng: Prng,
  value: string,
  versions: boolean,
  removePerMille: number,
): Input {
  if (prng.chance(removePerMille)) return { kind: "remove" };
  const roll = prng.below(10);
  if (roll < 3) return { kind: "get" };
  if (roll < 6) return { kind: "put", value };
  if (versions && prng.chance(700)) return { kind: "put-if", value, ifVersion: prng.below(3) };
  return { kind: "swap", value, ifValue: prng.chance(300) ? null : `v${prng.below(3)}` };
}

function fictitiousOutput(prng: Prng, input: Input, versions: boolean): Output {
  const version = versions && prng.chance(800) ? prng.between(1, 3) : null;
  switch (input.kind) {
    case "get":
      return prng.chance(200) ? { kind: "absent" } : found(prng, version);
    case "remove":
      return prng.chance(500) ? { kind: "absent" } : { kind: "removed" };
    case "put":
      return { kind: "written", version };
    case "put-if":
    case "swap":
      return prng.chance(300) ? { kind: "refused" } : { kind: "written", version };
  }
}
