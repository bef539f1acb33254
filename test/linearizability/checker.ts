import type { Operation } from "./history.ts";
import { describeOperation, operationsByKey, valueWritten } from "./history.ts";
import { problemOf } from "./register.ts";
import { search } from "./search.ts";

export type CheckResult =
  | { readonly kind: "linearizable"; readonly steps: number }
  /** `explanation`: the part of the history that is impossible, as text with several lines. */
  | {
      readonly kind: "violated";
      readonly key: string;
      readonly explanation: string;
      readonly steps: number;
    }
  /** The search reached its step limit for this key, and no other key has a violation. */
  | { readonly kind: "undecided"; readonly key: string; readonly steps: number };

/**
 * The largest number of search steps for each key. It is enough for 10,000 operations of tens of
 * clients, and keeps the memory below a few hundred MB.
 */
const MAX_STEPS = 1_000_000;

/**
 * Decides whether a history is linearizable: whether each operation can take effect at one moment
 * between its call and its return, so that all answers are right. The result is exact, unless one
 * key needs more than `maxSteps` steps ("undecided"). The same history always gets the same result.
 */
export function checkLinearizable(
  history: readonly Operation[],
  maxSteps: number = MAX_STEPS,
): CheckResult {
  let steps = 0;
  let undecided: string | null = null;
  for (const [key, operations] of operationsByKey(history)) {
    const found = search(problemOf(operations), maxSteps);
    steps += found.steps;
    if (found.kind === "none") {
      return { kind: "violated", key, explanation: explain(key, operations, found.steps), steps };
    }
    if (found.kind === "undecided") undecided ??= key;
  }
  if (undecided !== null) return { kind: "undecided", key: undecided, steps };
  return { kind: "linearizable", steps };
}

/**
 * The budget for finding a short explanation. Each search costs its number of steps plus its number
 * of operations.
 */
const MAX_WORK = 2_000_000;
const MAX_LINES = 40;

/**
 * Finds a small set of answers that contradict each other. It removes late operations and reads,
 * and treats writes as if their result were unknown, as long as no order explains the rest. These
 * changes can only make more orders possible. So answers that still contradict each other also do
 * so in the original history.
 */
function contradiction(operations: readonly Operation[], steps: number): ReadonlySet<Operation> {
  let work = 0;
  const isImpossible = (claims: readonly Operation[]): boolean => {
    const found = search(problemOf(claims), Math.min(2 * (steps + claims.length), MAX_WORK));
    work += found.steps + claims.length;
    return found.kind === "none";
  };
  const early = earlyPart(operations, isImpossible);
  let claims = early;
  const claimed = new Set(early.filter(({ output }) => output !== null));
  // Remove reads first, because the search is faster while the history still has its answered
  // writes.
  const passes = [early.filter((each) => !isWrite(each)), early.filter(isWrite)];
  for (const pass of passes) {
    for (const chunk of chunks(pass)) {
      const weak = new Set(chunk.filter((each) => claimed.has(each)));
      if (weak.size === 0) continue;
      if (work > MAX_WORK) return claimed;
      const weaker = claims.flatMap((each) => (weak.has(each) ? weakened(each) : [each]));
      if (!isImpossible(weaker)) continue;
      claims = weaker;
      for (const each of weak) claimed.delete(each);
    }
  }
  return claimed;
}

/**
 * Finds the first moment at which the answers contradict each other, and returns the operations up
 * to then. Writes that had no answer yet get an unknown result.
 */
function earlyPart(
  operations: readonly Operation[],
  isImpossible: (claims: readonly Operation[]) => boolean,
): readonly Operation[] {
  const times = operations.flatMap(({ returnedAt }) => returnedAt ?? []).toSorted((a, b) => a - b);
  const until = (time: number): Operation[] =>
    operations.flatMap((each) => {
      if (each.calledAt > time) return [];
      return each.returnedAt !== null && each.returnedAt > time ? weakened(each) : [each];
    });
  let possible = -1;
  let impossible = times.length - 1;
  while (impossible - possible > 1) {
    const middle = (possible + impossible) >> 1;
    if (isImpossible(until(times[middle] ?? 0))) impossible = middle;
    else possible = middle;
  }
  return until(times[impossible] ?? 0);
}

/** Splits the list into halves, then into quarters, and so on down to single items. */
function* chunks<T>(list: readonly T[]): Generator<readonly T[]> {
  for (
    let size = Math.ceil(list.length / 2);
    size > 0;
    size = size === 1 ? 0 : Math.ceil(size / 2)
  ) {
    for (let from = 0; from < list.length; from += size) yield list.slice(from, from + size);
  }
}

function isWrite({ output }: Operation): boolean {
  return output?.kind === "written" || output?.kind === "removed";
}

/**
 * Removes the answer of an operation, so that it can't contradict others. A read disappears, and a
 * write gets an unknown result. The write also loses its condition, because fewer kinds of writes
 * make the search faster.
 */
function weakened(operation: Operation): Operation[] {
  if (!isWrite(operation)) return [];
  const value = valueWritten(operation);
  const input = value === null ? operation.input : ({ kind: "put", value } as const);
  return [{ ...operation, input, returnedAt: null, output: null }];
}

function explain(key: string, operations: readonly Operation[], steps: number): string {
  const shown = relevant(operations, contradiction(operations, steps));
  const hidden = Math.max(0, shown.length - MAX_LINES);
  return [
    `key ${key}: no order of its operations explains all of these answers:`,
    ...(hidden > 0 ? [`  (${hidden} earlier ones) and`] : []),
    ...shown.slice(hidden).map((each) => `  ${describeOperation(each)}`),
  ].join("\n");
}

/**
 * The operations that contradict each other, and other writes that may have produced the values
 * that were read.
 */
function relevant(all: readonly Operation[], claimed: ReadonlySet<Operation>): Operation[] {
  const seen = new Set([...claimed].flatMap(valuesNamed));
  const end = [...claimed].reduce((last, each) => Math.max(last, each.returnedAt ?? 0), 0);
  return all.filter((each) => {
    if (claimed.has(each)) return true;
    if (each.calledAt > end || each.output?.kind === "refused") return false;
    return seen.has(valueWritten(each) ?? "");
  });
}

function valuesNamed({ input, output }: Operation): string[] {
  const asked = input.kind === "swap" && input.ifValue !== null ? [input.ifValue] : [];
  return output?.kind === "found" ? [...asked, output.value] : asked;
}
