import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { anyText } from "../test/fixtures/messages.ts";
import { isPlain, plain, plainJson, plainLines } from "./plain.ts";

const RANGES = [
  [0, 0x1f],
  [0x7f, 0x9f],
  [0x61c, 0x61c],
  [0x200e, 0x200f],
  [0x2028, 0x202e],
  [0x2066, 0x2069],
] as const;

function isControl(char: string): boolean {
  const code = char.charCodeAt(0);
  return RANGES.some(([first, last]) => code >= first && code <= last);
}

describe("plain text", () => {
  test("contains no character that a terminal acts on", async () => {
    await fc.assert(
      fc.property(anyText, (text) => {
        const shown = plain(text);
        expect(shown.split("").filter(isControl)).toEqual([]);
        expect(isPlain(shown)).toBe(true);
        expect(plain(shown)).toBe(shown);
      }),
    );
  });

  test("stays unchanged if it was safe before, in any script", async () => {
    await fc.assert(
      fc.property(anyText, (text) => {
        const isHarmless = !text.split("").some(isControl);
        expect(isPlain(text)).toBe(isHarmless);
        expect(plain(text) === text).toBe(isHarmless);
      }),
    );
    expect(plain("größer 東京 🚀 → …")).toBe("größer 東京 🚀 → …");
  });

  test("contains the words between escape sequences but not the sequences", () => {
    expect(plain("a\u001b[31mred\u001b[0m\nb\tc\u0007")).toBe("ared b c ");
    expect(plain("a\u001b]0;title\u0007b\u001b]8;;x\u001b\\c\u009b2Jd")).toBe("abcd");
    expect(plain("one\r\ntwo")).toBe("one two");
    expect(plainLines("one\r\n\u001b[1mtwo")).toBe("one \ntwo");
  });

  test("as JSON, is parsed to the same value", async () => {
    await fc.assert(
      fc.property(fc.array(anyText), fc.constantFrom(0, 2), (value, indent) => {
        const json = plainJson(value, indent);
        expect(JSON.parse(json)).toEqual(value);
        expect(json.split("\n").every(isPlain)).toBe(true);
      }),
    );
  });
});
