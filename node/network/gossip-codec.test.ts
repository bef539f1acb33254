import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { USAGE } from "../../test/fixtures/cluster.ts";
import { anyUsage } from "../../test/fixtures/messages.ts";
import { decodeDigest, encodeDigest } from "./gossip-codec.ts";

const DIGEST = { usage: USAGE, tasks: 5, orchVersion: "0.1.0", count: 6 };

function bytes(value: unknown): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(value));
}

describe("a gossiped digest", () => {
  it("is read as it was sent", async () => {
    const count = fc.maxSafeNat();
    const orchVersion = fc.stringMatching(/^[\w.+-]{1,64}$/);
    const digest = fc.record({ usage: anyUsage, tasks: count, orchVersion, count });
    await fc.assert(
      fc.property(digest, (d) => {
        expect(decodeDigest(encodeDigest(d))).toEqual(d);
      }),
    );
  });

  it.each([
    ["null", null],
    ["a list", []],
    ["text", "digest"],
    ["no count", { ...DIGEST, count: undefined }],
    ["a count that is text", { ...DIGEST, count: "6" }],
    ["a fractional count", { ...DIGEST, count: 6.5 }],
    ["a number of tasks above the safe integers", { ...DIGEST, tasks: 2 ** 53 }],
    ["no version", { ...DIGEST, orchVersion: null }],
    ["no usage", { ...DIGEST, usage: null }],
    ["usage that is a number", { ...DIGEST, usage: 3 }],
    ["usage without the disk", { ...DIGEST, usage: { ...USAGE, diskMib: undefined } }],
    ["a negative number of tasks", { ...DIGEST, tasks: -1 }],
    ["a version that fills the screen", { ...DIGEST, orchVersion: "1".repeat(65) }],
    ["a version that clears the screen", { ...DIGEST, orchVersion: "1\u009b2J" }],
    ["negative usage", { ...DIGEST, usage: { ...USAGE, cpuMilli: -1 } }],
    ["usage above that of any machine", { ...DIGEST, usage: { ...USAGE, memoryMib: 1e13 } }],
    [
      "usage without the network",
      { ...DIGEST, usage: { ...USAGE, networkRxBytesPerS: undefined } },
    ],
    [
      "network usage above the safe integers",
      { ...DIGEST, usage: { ...USAGE, networkTxBytesPerS: 1e300 } },
    ],
    ["network usage that is text", { ...DIGEST, usage: { ...USAGE, networkTxBytesPerS: "fast" } }],
    ["fractional usage", { ...DIGEST, usage: { ...USAGE, load1Milli: 0.5 } }],
  ])("is refused with %s", (_what, value) => {
    expect(decodeDigest(bytes(DIGEST))).toEqual(DIGEST);
    expect(decodeDigest(bytes(value))).toBeNull();
  });

  it("from a newer orch is read without the fields that only that version knows", () => {
    const usage = { ...USAGE, gpuMilli: 7 };
    expect(decodeDigest(bytes({ ...DIGEST, usage, mood: "good" }))).toEqual(DIGEST);
  });

  it("can say that the network usage is unknown", () => {
    const usage = { ...USAGE, networkRxBytesPerS: null, networkTxBytesPerS: null };
    const digest = { ...DIGEST, usage };
    expect(decodeDigest(encodeDigest(digest))).toEqual(digest);
  });

  it("is refused if it is cut off, or not JSON in UTF-8", async () => {
    const whole = encodeDigest(DIGEST);
    for (let length = 0; length < whole.length; length++) {
      expect(decodeDigest(whole.subarray(0, length))).toBeNull();
    }
    expect(decodeDigest(new Uint8Array([...whole, 0xff]))).toBeNull();
    await fc.assert(
      fc.property(fc.uint8Array(), (junk) => {
        expect(decodeDigest(junk)).toBeNull();
      }),
    );
  });
});
