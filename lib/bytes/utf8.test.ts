import * as fc from "fast-check";
import { expect, it } from "vitest";
import { utf8Bytes, utf8Text } from "./utf8.ts";

it("texts of any length keep their bytes while later texts share the pool", async () => {
  const unit = fc.constantFrom("a", "plain text ", "é", "€", "😀", "\uD800");
  const text = fc.tuple(unit, fc.nat(5_000), unit).map(([a, count, b]) => a.repeat(count) + b);
  const property = fc.property(fc.array(text, { maxLength: 40, size: "max" }), (texts) => {
    const encoded = texts.map((each) => utf8Bytes(each));
    expect(encoded.map(utf8Text)).toEqual(texts.map((each) => each.toWellFormed()));
  });
  await fc.assert(property, { seed: 1, numRuns: 30 });
});

it("refuses bytes that are not UTF-8, and reads the next text correctly", () => {
  expect(() => utf8Text(Uint8Array.of(0x61, 0xe2, 0x82))).toThrow(TypeError);
  expect(utf8Text(Uint8Array.of(0x62))).toBe("b");
});
