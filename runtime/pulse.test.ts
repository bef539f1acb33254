import { expect, onTestFinished, test, vi } from "vitest";
import { every, onPulse, rest } from "./pulse.ts";

test("periodic work shares one timer, which ends with the last of it", async () => {
  const [started, ended] = [
    vi.spyOn(globalThis, "setInterval"),
    vi.spyOn(globalThis, "clearInterval"),
  ];
  onTestFinished(() => void vi.restoreAllMocks());
  const [often, rare] = [vi.fn<() => void>(), Promise.withResolvers<void>()];
  const [stopOften, stopRare] = [every(100, often), every(300, rare.resolve)];
  await rare.promise;
  expect(often).toHaveBeenCalled();
  expect(started).toHaveBeenCalledOnce();
  stopOften();
  stopOften();
  expect(ended).not.toHaveBeenCalled();
  stopRare();
  expect(ended).toHaveBeenCalledExactlyOnceWith(started.mock.results[0]?.value);
});

test("work that is overdue after a stall runs at the next pulse, and other work does not", async () => {
  const [early, late] = [Promise.withResolvers<void>(), vi.fn<() => void>()];
  const stops = [every(7_200_000, late), every(3_600_000, early.resolve)];
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 3_600_000);
  await early.promise;
  clock.mockRestore();
  for (const stop of stops) stop();
  expect(late).not.toHaveBeenCalled();
});

test("a wait ends at a pulse or with its signal, and leaves no timer", async () => {
  const ended = vi.spyOn(globalThis, "clearInterval");
  onTestFinished(() => void vi.restoreAllMocks());
  const [over, once] = [new AbortController(), vi.fn<() => void>()];
  const long = rest(3_600_000, over.signal);
  onPulse(500, once);
  await rest(1_100, over.signal);
  expect(once).toHaveBeenCalledOnce();
  over.abort();
  await Promise.all([long, rest(3_600_000, over.signal)]);
  expect(ended).toHaveBeenCalledOnce();
});
