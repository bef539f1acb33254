import { randomBytes } from "node:crypto";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { formatToken, parseToken, workerTokenOf } from "./token.ts";

const token = { clusterId: "0123456789abcdef", secret: randomBytes(32) };
const word = formatToken(token);

test("a token is read as it was written, whatever its secret", async () => {
  await fc.assert(
    fc.property(
      fc.uint8Array({ minLength: 32, maxLength: 32 }),
      fc.stringMatching(/^[a-z0-9]{16}$/),
      (secret, clusterId) => {
        const parsed = parseToken(formatToken({ clusterId, secret }));
        expect(parsed).toEqual({ clusterId, secret });
      },
    ),
  );
});

test("a token for workers is read as it was written, and has nothing of the full one", async () => {
  const secrets = fc.uint8Array({ minLength: 32, maxLength: 32 });
  await fc.assert(
    fc.property(secrets, fc.nat(), (secret, at) => {
      const full = { clusterId: token.clusterId, secret };
      const text = formatToken(workerTokenOf(full));
      expect(parseToken(text)).toEqual(workerTokenOf(full));
      expect(text).not.toContain(formatToken(full).split("-")[2]);
      expect(text.split("-")[2]).not.toBe(formatToken(workerTokenOf(token)).split("-")[2]);
      expect(parseToken(text.slice(0, at % text.length))).toMatchObject({
        code: "token-malformed",
      });
    }),
  );
});

test("a token is one word that contains the cluster's id", () => {
  expect(word).toMatch(/^orch1-0123456789abcdef-[a-z2-7]{52}-[a-z2-7]{8}$/);
});

test("white space around a token and its case do not matter", () => {
  expect(parseToken(`  ${word.toUpperCase()}\n`)).toEqual({
    ...token,
    secret: new Uint8Array(token.secret),
  });
});

test("a token that is cut off anywhere is malformed", () => {
  for (let length = 0; length < word.length; length++) {
    expect(parseToken(word.slice(0, length))).toMatchObject({ code: "token-malformed" });
  }
});

test("every single mistyped letter is found", () => {
  for (let at = 0; at < word.length; at++) {
    const wrong = word[at] === "a" ? "b" : "a";
    expect(parseToken(word.slice(0, at) + wrong + word.slice(at + 1)), `letter ${at}`).toEqual({
      code: "token-malformed",
      message: "The token is cut off or mistyped",
      hint: "Copy the whole token again from `orch node token`.",
      details: {},
    });
  }
});

test("any other text is malformed", () => {
  for (const text of [
    "",
    "orch1",
    "orch2" + word.slice(5),
    `${word}-x`,
    `${word} ${word}`,
    "http://10.0.0.1:7401",
  ]) {
    expect(parseToken(text)).toMatchObject({ code: "token-malformed" });
  }
});
