import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatApiToken, isApiToken, parseApiToken } from "./api-token.ts";

const bytes = fc.uint8Array({ minLength: 32, maxLength: 32 });
const tokens = fc.record({
  secret: bytes,
  fingerprint: bytes.map((each) => Buffer.from(each).toString("hex")),
});
const MALFORMED = { code: "unauthorized", message: "The token is cut off or mistyped" };

test("a token is one word that is read as it was written, in any case and with white space", async () => {
  await fc.assert(
    fc.property(tokens, (token) => {
      const word = formatApiToken(token);
      expect(word).toMatch(/^orchapi1-[a-z2-7-]{114}$/);
      for (const text of [word, ` ${word.toUpperCase()}\r\n`]) {
        expect(parseApiToken(text)).toEqual(token);
        expect(isApiToken(text)).toBe(true);
      }
    }),
  );
});

test("a token that is cut off or has a wrong letter is refused", async () => {
  await fc.assert(
    fc.property(tokens, fc.nat(122), fc.stringMatching(/^[a-z0-9-]$/), (token, at, letter) => {
      const word = formatApiToken(token);
      fc.pre(word[at] !== letter);
      expect(parseApiToken(word.slice(0, at))).toMatchObject(MALFORMED);
      const mistyped = word.slice(0, at) + letter + word.slice(at + 1);
      expect(parseApiToken(mistyped)).toMatchObject(MALFORMED);
    }),
  );
});

test("any other text is refused in the same words, so that no message quotes a secret", async () => {
  await fc.assert(
    fc.property(fc.constantFrom("", "orchapi1-"), fc.string(), (start, rest) => {
      expect(parseApiToken(start + rest)).toEqual(parseApiToken(""));
    }),
  );
  expect(parseApiToken("")).toMatchObject(MALFORMED);
});

test("a token counts as one whatever stands around it, so that it never travels without TLS", async () => {
  await fc.assert(
    fc.property(fc.string(), tokens, fc.string(), (before, token, after) => {
      expect(isApiToken(before + formatApiToken(token) + after)).toBe(true);
    }),
  );
});

test("a damaged token still counts as an API token, but a join token does not", () => {
  expect(["orchapi1-abc", "orch1-abc", "0123abcd"].map(isApiToken)).toEqual([true, false, false]);
});
