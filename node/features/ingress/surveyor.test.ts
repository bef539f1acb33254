import { expect, onTestFinished, test, vi } from "vitest";
import { domainView } from "../../../test/fixtures/views.ts";
import { Surveyor } from "./surveyor.ts";

test.for([
  [0, "serving", 0],
  [1, "serving", 10],
  [1, "waiting", 20],
  [1_000, "serving", 2],
] as const)(
  "%i %s routes get %i surveys in 20 s, and one for news",
  async ([length, state, idle]) => {
    vi.useFakeTimers();
    onTestFinished(() => void vi.useRealTimers());
    const routes = Array.from({ length }, () => domainView({ state }));
    const world = { term: null as number | null, seen: [] as unknown[] };
    const surveyor = new Surveyor({
      term: () => world.term,
      survey: () => Promise.resolve({ index: 1, proxies: [], routes }),
      onSurvey: (survey) => world.seen.push(survey),
      onError: () => {},
    });
    const countIn = async (spanMs: number): Promise<number> => {
      await vi.advanceTimersByTimeAsync(spanMs);
      return world.seen.splice(0).length;
    };
    surveyor.wake();
    expect(await countIn(5_000)).toBe(0);
    world.term = 2;
    expect([await countIn(500), await countIn(20_000)]).toEqual([1, idle]);
    for (let i = 0; i < 50; i++) surveyor.wake();
    expect(await countIn(500)).toBe(1);
  },
);
