import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { cheapEnd, rareWindowUpdates } from "./coalesced-noise.ts";

// coalesced-noise.system.test.ts applies both patches to the installed libraries.

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());

test("the patch of noise ends the process if the decoder has changed", () => {
  expect(() => cheapEnd({ connection: { decoder: {} } })).toThrow("@libp2p/noise");
  expect(() => vi.runAllTimers()).toThrow("@libp2p/noise");
});

test("the patch of yamux ends the process if the window has changed", () => {
  const stream = { recvWindow: 1, sendWindowUpdate: () => undefined };
  expect(() => rareWindowUpdates(stream)).toThrow("@libp2p/yamux");
  expect(() => vi.runAllTimers()).toThrow("@libp2p/yamux");
});
