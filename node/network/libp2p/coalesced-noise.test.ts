import { expect, test } from "vitest";
import { cheapEnd, rareWindowUpdates } from "./coalesced-noise.ts";

// coalesced-noise.system.test.ts applies both patches to the installed libraries.

test("the patch of noise fails if the decoder has changed", () => {
  expect(() => cheapEnd({ connection: { decoder: {} } })).toThrow("@libp2p/noise");
});

test("the patch of yamux fails if the window has changed", () => {
  const stream = { recvWindow: 1, sendWindowUpdate: () => undefined };
  expect(() => rareWindowUpdates(stream)).toThrow("@libp2p/yamux");
});
