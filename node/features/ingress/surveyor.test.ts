import { expect, onTestFinished, test } from "vitest";
import { domainView } from "../../../test/fixtures/views.ts";
import { paceAfter, Surveyor } from "./surveyor.ts";

test.for([
  [0, "serving", Infinity],
  [1, "serving", 2_000],
  [1, "waiting", 1_000],
  [1_000, "serving", 10_000],
] as const)("%i %s routes are surveyed again after %d ms", ([length, state, waitMs]) => {
  const routes = Array.from({ length }, () => domainView({ state }));
  const { intervalMs, scale } = paceAfter({ index: 1, proxies: [], routes });
  expect(intervalMs * scale).toBe(waitMs);
});

test("each term gets a survey, and so does a burst of changes", async () => {
  const world = { term: 1, index: 1, seen: [] as number[] };
  const surveyor = new Surveyor({
    term: () => world.term,
    survey: () => Promise.resolve({ index: world.index, proxies: [], routes: [] }),
    onSurvey: ({ index }) => world.seen.push(index),
    onError: () => {},
  });
  onTestFinished(() => surveyor.stop());
  const seen = () => expect.poll(() => world.seen, { timeout: 5_000 });
  surveyor.wake();
  await seen().toEqual([1]);
  for (; world.index < 50; world.index++) surveyor.wake();
  await seen().toEqual([1, 50]);
  Object.assign(world, { term: 3, index: 60 });
  await seen().toEqual([1, 50, 60]);
});
