import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { cheapEnd, rareWindowUpdates } from "./coalesced-noise.ts";

// coalesced-noise.system.test.ts applies both patches to the installed libraries.

/** Takes the error that would otherwise end this process. */
const later = vi.fn<(run: () => void) => void>();
beforeEach(() => void vi.stubGlobal("setImmediate", later.mockClear()));
afterEach(() => void vi.unstubAllGlobals());

test("the patch of noise ends the process if the decoder has changed", () => {
  expect(() => cheapEnd({ connection: { decoder: {} } })).toThrow("@libp2p/noise");
  expect(later.mock.lastCall?.[0]).toThrow("@libp2p/noise");
});

test("the patch of yamux ends the process if the window has changed", () => {
  const stream = { recvWindow: 1, sendWindowUpdate: () => undefined };
  expect(() => rareWindowUpdates(stream)).toThrow("@libp2p/yamux");
  expect(later.mock.lastCall?.[0]).toThrow("@libp2p/yamux");
});
