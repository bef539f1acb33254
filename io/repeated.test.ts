import { expect, test } from "vitest";
import { Repeated } from "./repeated.ts";

/** Something that takes until the test ends it. */
class SlowWork {
  begun = 0;
  readonly #ends: (() => void)[] = [];
  readonly repeated: Repeated = new Repeated(async () => {
    this.begun += 1;
    await new Promise<void>((resolve) => this.#ends.push(resolve));
    return 1;
  });

  get underWay(): number {
    return this.#ends.length;
  }

  end(): void {
    this.#ends.shift()?.();
  }
}

test("runs never overlap, however often they are asked for while one hangs", async () => {
  const work = new SlowWork();
  const first = work.repeated.now();
  const others = Array.from({ length: 100 }, () => work.repeated.now());
  expect(work.begun).toBe(1);
  work.end();
  await first;
  await expect.poll(() => work.begun).toBe(2);
  expect(work.underWay).toBe(1);
  work.end();
  await Promise.all(others);
  for (let begun = 3; begun < 20; begun++) {
    // From now on, only the timer starts runs, and somebody asks for another one each time.
    await expect.poll(() => work.begun, { interval: 1 }).toBe(begun);
    expect(work.underWay).toBe(1);
    if (begun % 2 === 0) void work.repeated.now();
    work.end();
  }
  work.repeated.stop();
});

test("after a stop, no run begins and nobody waits forever", async () => {
  const work = new SlowWork();
  const first = work.repeated.now();
  const second = work.repeated.now();
  work.repeated.stop();
  work.end();
  await Promise.all([first, second, work.repeated.now()]);
  expect(work.begun).toBe(1);
});

test("after `stop`, every call of `now` ends, and none begins a run", async () => {
  let runs = 0;
  const repeated = new Repeated(() => Promise.resolve((runs += 1)));
  const earlier = [repeated.now(), repeated.now()];
  repeated.stop();
  await Promise.all(earlier);
  for (let call = 0; call < 3; call++) await repeated.now();
  expect(runs).toBe(1);
});

test("only the earliest wish for a run has a timer, also if it was made during a run", async () => {
  const timersMs = new Set<number>();
  const waitsMs = [90_000, Infinity];
  const repeated = new Repeated(
    () => Promise.resolve(waitsMs.shift() ?? 0),
    (delayMs) => {
      timersMs.add(delayMs);
      return () => void timersMs.delete(delayMs);
    },
  );
  const first = repeated.now();
  for (const delayMs of [30_000, 10, 60_000]) repeated.runWithin(delayMs);
  await first;
  expect([...timersMs]).toEqual([10]);
  await repeated.now();
  expect([...timersMs]).toEqual([]);
  repeated.runWithin(30_000);
  expect([...timersMs]).toEqual([30_000]);
  repeated.stop();
  repeated.runWithin(1);
  expect([...timersMs]).toEqual([]);
});
