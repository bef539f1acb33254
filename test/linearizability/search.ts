import { present } from "../../lib/assert.ts";
import type { SearchProblem, Step } from "./register.ts";
import { ABSENT, ANY } from "./register.ts";

/**
 * Searches for an order of one key's operations that explains all their answers. It uses the
 * algorithm of Wing and Gong, and Lowe's idea to remember failed configurations: a configuration is
 * the register and the operations that are in the order so far. Three rules make the search faster:
 *
 * - An operation that never changes the register, such as a read or a refused write, is added as
 *   soon as it is possible, because waiting can't help any later operation.
 * - Unknown writes with the same condition and effect are added in the order of their calls, and
 *   only where they change something. A configuration is also skipped if another one failed with
 *   the same known operations left and at least as many unknown ones.
 * - A value must not be overwritten while a remaining operation needs it and none can write it
 *   again. The same holds for a version.
 */

export interface Found {
  /** Whether there is a valid order; "undecided": the limit was reached. */
  readonly kind: "order" | "none" | "undecided";
  /** How many steps the search took. */
  readonly steps: number;
}

/**
 * The state of the search before it chooses an operation, with the possible `choices`. `next` is
 * the index of the first untried choice.
 */
interface Frame {
  readonly length: number;
  readonly value: number;
  readonly version: number;
  readonly highest: number;
  readonly choices: readonly Choice[];
  next: number;
}

/**
 * The next operation in the order: either a known operation, given by its number, or the next
 * unknown operation of a class.
 */
type Choice =
  | { readonly step: Step; readonly known: number }
  | { readonly step: Step; readonly unknown: number };

/** Searches for an order that explains all answers, in at most `maxSteps` steps. */
export function search(problem: SearchProblem, maxSteps: number): Found {
  return new Search(problem).run(maxSteps);
}

class Search {
  readonly #problem: SearchProblem;
  /**
   * The calls and returns of all known operations that are not in the order yet, as a linked list
   * in the order of time. `#after` has the next element of each element, and `#before` the previous
   * one. Element 2i is the call of operation i, and 2i + 1 its return. The last element is the head
   * of the list.
   */
  readonly #after: Int32Array;
  readonly #before: Int32Array;
  readonly #head: number;
  #left: number;
  #value = ABSENT;
  #version = 0;
  /**
   * The highest number of a known operation in the order. Operations with lower numbers are in the
   * order too, unless they are still in the linked list.
   */
  #highest = -1;
  readonly #order: Choice[] = [];
  /** For each class of unknown operations, how many are already in the order. */
  readonly #used: Uint32Array;
  /**
   * How many remaining operations need each value (`seekers`), can write it (`writers`), or need
   * each version (`awaited`).
   */
  readonly #seekers: Uint32Array;
  readonly #writers: Uint32Array;
  readonly #awaited: Map<number, number> = new Map();
  /**
   * The configurations that were tried. A key describes the register and the known operations, and
   * its value has a copy of `#used` for each configuration.
   */
  readonly #tried: Map<string, Uint32Array[]> = new Map();

  constructor(problem: SearchProblem) {
    const { known, unknown, values } = problem;
    this.#problem = problem;
    this.#left = known.length;
    this.#head = 2 * known.length;
    this.#after = new Int32Array(this.#head + 1);
    this.#before = new Int32Array(this.#head + 1);
    this.#used = new Uint32Array(unknown.length);
    this.#seekers = new Uint32Array(values);
    this.#writers = new Uint32Array(values);
    let last = this.#head;
    for (const event of eventsInOrder(known)) {
      this.#after[last] = event;
      this.#before[event] = last;
      last = event;
    }
    this.#after[last] = this.#head;
    this.#before[this.#head] = last;
    for (const step of known) this.#count(step, 1);
    for (const step of unknown.flat()) this.#countWriter(step, 1);
  }

  run(maxSteps: number): Found {
    let steps = 0;
    const frames: Frame[] = [];
    this.#takeReads();
    if (this.#left === 0) return { kind: "order", steps };
    frames.push(this.#frame());
    for (let frame = frames.at(-1); frame !== undefined; frame = frames.at(-1)) {
      this.#returnTo(frame);
      const choice = frame.choices[frame.next];
      if (choice === undefined) {
        frames.pop();
        continue;
      }
      frame.next += 1;
      if (steps === maxSteps) return { kind: "undecided", steps };
      steps += 1;
      if (!this.#take(choice)) continue;
      this.#takeReads();
      if (this.#left === 0) return { kind: "order", steps };
      if (this.#isNew()) frames.push(this.#frame());
    }
    return { kind: "none", steps };
  }

  #frame(): Frame {
    return {
      length: this.#order.length,
      value: this.#value,
      version: this.#version,
      highest: this.#highest,
      choices: this.#choices(),
      next: 0,
    };
  }

  /**
   * The operations that can come next: known operations whose call precedes every remaining return,
   * and unknown operations.
   */
  #choices(): Choice[] {
    const choices: Choice[] = [];
    let event = this.#eventAfter(this.#head);
    for (; event % 2 === 0 && event !== this.#head; event = this.#eventAfter(event)) {
      const step = this.#known(event / 2);
      if (this.#possible(step)) choices.push({ step, known: event / 2 });
    }
    const { returnedAt } = this.#known((event - 1) / 2);
    return [...choices, ...this.#unknownChoices(returnedAt)];
  }

  /**
   * The unknown operations that can be next. If several have the same effect now, this list omits
   * those without a condition, because they stay possible later.
   */
  #unknownChoices(calledBy: number): Choice[] {
    const choices: Choice[] = [];
    const effects = new Set<number>();
    for (const [unknown, steps] of this.#problem.unknown.entries()) {
      const step = steps[this.#used[unknown] ?? 0];
      if (step === undefined || step.calledAt > calledBy || !this.#possible(step)) continue;
      if (!this.#problem.versioned && step.becomes === this.#value) continue;
      if (step.holds === ANY && step.atVersion === ANY && effects.has(step.becomes)) continue;
      effects.add(step.becomes);
      choices.push({ step, unknown });
    }
    return choices;
  }

  #possible({ holds, holdsNot, atVersion, notAtVersion }: Step): boolean {
    return (
      (holds === ANY || holds === this.#value) &&
      (holdsNot === ANY || holdsNot !== this.#value) &&
      (atVersion === ANY || atVersion === this.#version) &&
      (notAtVersion === ANY || notAtVersion !== this.#version)
    );
  }

  /**
   * Adds a write to the order. Returns false if some other operation could then never be placed.
   */
  #take(choice: Choice): boolean {
    const value = this.#value;
    const version = this.#version;
    const { becomes } = choice.step;
    this.#add(choice);
    this.#value = becomes;
    if (this.#problem.versioned) this.#version = becomes === ABSENT ? 0 : version + 1;
    if (value !== becomes && this.#seekers[value] !== 0 && this.#writers[value] === 0) return false;
    return !this.#problem.grows || (this.#awaited.get(version) ?? 0) === 0;
  }

  /** Adds all operations that are possible now and change nothing. */
  #takeReads(): void {
    let last = this.#head;
    for (let event = this.#eventAfter(last); event % 2 === 0; event = this.#eventAfter(last)) {
      if (event === this.#head) return;
      const step = this.#known(event / 2);
      if (step.becomes === ANY && this.#possible(step)) this.#add({ step, known: event / 2 });
      else last = event;
    }
  }

  #add(choice: Choice): void {
    this.#order.push(choice);
    const { step } = choice;
    if ("unknown" in choice) {
      this.#used[choice.unknown] = (this.#used[choice.unknown] ?? 0) + 1;
      this.#countWriter(step, -1);
      return;
    }
    this.#left -= 1;
    this.#highest = Math.max(this.#highest, choice.known);
    this.#unlink(2 * choice.known);
    this.#unlink(2 * choice.known + 1);
    this.#count(step, -1);
  }

  /** Undoes all changes since this frame was created. */
  #returnTo({ length, value, version, highest }: Frame): void {
    while (this.#order.length > length) {
      const choice = present(this.#order.pop(), "the order is longer than the frame's");
      if ("unknown" in choice) {
        this.#used[choice.unknown] = (this.#used[choice.unknown] ?? 0) - 1;
        this.#countWriter(choice.step, 1);
        continue;
      }
      this.#left += 1;
      this.#relink(2 * choice.known + 1);
      this.#relink(2 * choice.known);
      this.#count(choice.step, 1);
    }
    this.#value = value;
    this.#version = version;
    this.#highest = highest;
  }

  /**
   * Remembers this configuration, and returns whether it is new. The set of known operations in the
   * order is encoded as its highest number plus the lower numbers that are still missing.
   */
  #isNew(): boolean {
    let name = `${this.#value} ${this.#version} ${this.#highest}`;
    let event = this.#eventAfter(this.#head);
    for (; event % 2 === 0 && event < 2 * this.#highest; event = this.#eventAfter(event))
      name += ` ${event}`;
    const tried = this.#tried.get(name);
    if (tried === undefined) {
      this.#tried.set(name, [this.#used.slice()]);
      return true;
    }
    if (tried.some((used) => this.#hasNoMoreThan(used))) return false;
    tried.push(this.#used.slice());
    return true;
  }

  /**
   * Whether each class has at most as many unknown operations left now as it had `then`. Classes
   * that need a certain version are ignored if versions only increase, because such operations
   * can't be used later.
   */
  #hasNoMoreThan(then: Uint32Array): boolean {
    const { unknown, grows } = this.#problem;
    return then.every((used, i) => {
      const hadItsChance = grows && unknown[i]?.[0]?.atVersion !== ANY;
      return hadItsChance || used <= (this.#used[i] ?? 0);
    });
  }

  #known(number: number): Step {
    return present(this.#problem.known[number], "a known operation has its number");
  }

  #count(step: Step, by: 1 | -1): void {
    this.#countWriter(step, by);
    if (step.holds !== ANY) this.#seekers[step.holds] = (this.#seekers[step.holds] ?? 0) + by;
    if (step.atVersion === ANY) return;
    this.#awaited.set(step.atVersion, (this.#awaited.get(step.atVersion) ?? 0) + by);
  }

  #countWriter({ becomes }: Step, by: 1 | -1): void {
    if (becomes !== ANY) this.#writers[becomes] = (this.#writers[becomes] ?? 0) + by;
  }

  #eventAfter(event: number): number {
    return this.#after[event] ?? this.#head;
  }

  #unlink(event: number): void {
    const after = this.#eventAfter(event);
    const before = this.#before[event] ?? this.#head;
    this.#after[before] = after;
    this.#before[after] = before;
  }

  #relink(event: number): void {
    const after = this.#eventAfter(event);
    const before = this.#before[event] ?? this.#head;
    this.#after[before] = event;
    this.#before[after] = event;
  }
}

/**
 * Sorts all calls and returns by time. If a call and a return have the same time, the call comes
 * first, so that the two operations are concurrent.
 */
function eventsInOrder(known: readonly Step[]): number[] {
  const timeOf = (event: number): number => {
    const step = present(known[event >> 1], "an event has its operation");
    return event % 2 === 0 ? step.calledAt : step.returnedAt;
  };
  const events = Array.from({ length: 2 * known.length }, (_, event) => event);
  return events.toSorted((a, b) => timeOf(a) - timeOf(b) || (a % 2) - (b % 2) || a - b);
}
