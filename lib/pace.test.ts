import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Pace } from "./pace.ts";

const DELAY_MS = 50;
const MAX_BYTES = 4 << 20;

test("on any link, a piece soon takes about the chosen delay", async () => {
  // From 8 Mbit/s to 1 Gbit/s, and the link may lose nine tenths of its speed on the way.
  const links = [fc.integer({ min: 1_000, max: 125_000 }), fc.nat(300), fc.boolean()] as const;
  await fc.assert(
    fc.property(...links, (fullBytesPerMs, roundTripsMs, slowsDown) => {
      const pace = new Pace(DELAY_MS, MAX_BYTES);
      const leastBytes = pace.bytes;
      let bytesPerMs = fullBytesPerMs;
      for (let piece = 0; piece < 40; piece++) {
        if (slowsDown && piece === 20) bytesPerMs /= 10;
        pace.took(roundTripsMs + pace.bytes / bytesPerMs);
      }
      expect(pace.bytes).toBeLessThanOrEqual(leastBytes + 1.05 * DELAY_MS * bytesPerMs);
      expect(pace.bytes).toBeGreaterThanOrEqual(Math.min(MAX_BYTES, 0.9 * DELAY_MS * bytesPerMs));
    }),
    { seed: 1 },
  );
});
