import * as fc from "fast-check";
import { expect, test } from "vitest";
import { KEY_BYTES } from "../../../runtime/local/sealing.ts";
import { decodeKeys, encodeKeys, newKey } from "./sealing-key.ts";

test("keys arrive as they were sent, and a first key alone as the bytes that releases send", async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(3), { minLength: 1, maxLength: 3 }), (generations) => {
      const keys = generations.map(newKey);
      expect(decodeKeys(encodeKeys(keys))).toEqual(keys);
      expect(encodeKeys(keys).length === KEY_BYTES).toBe(generations.join() === "0");
    }),
  );
});

test("damaged bytes give no keys, or keys of the right length", async () => {
  const whole = encodeKeys([newKey(0), newKey(12)]);
  await fc.assert(
    fc.property(fc.nat(whole.length), fc.uint8Array({ maxLength: 4 }), (at, noise) => {
      const keys = decodeKeys(Buffer.concat([whole.subarray(0, at), noise]));
      for (const { bytes, generation } of keys ?? [])
        expect([bytes.length, Number.isSafeInteger(generation)]).toEqual([KEY_BYTES, true]);
    }),
  );
  expect(decodeKeys(new Uint8Array())).toBeNull();
});
