import { setImmediate as turn } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { joinedTexts } from "./joined-texts.ts";

test("all texts arrive in their order, also before an error, whichever side is slower", async () => {
  const step = fc.record({ length: fc.constantFrom(0, 1, 300_000), waits: fc.boolean() });
  const property = fc.property(fc.array(step), fc.boolean(), async (steps, isSlow) => {
    const texts = steps.map(({ length }, at) => String(at).repeat(length));
    async function* source(): AsyncGenerator<string> {
      for (const [at, text] of texts.entries()) yield steps[at]?.waits === true ? turn(text) : text;
      throw new Error("broken");
    }
    let got = "";
    const read = async (): Promise<void> => {
      for await (const text of joinedTexts(source(), String))
        got += isSlow ? await turn(text) : text;
    };
    await expect(read()).rejects.toThrow("broken");
    expect(got === texts.join("")).toBe(true);
  });
  await fc.assert(property);
});

test("a text does not wait for the next one", async () => {
  const never = Promise.withResolvers<string>().promise;
  async function* source(): AsyncGenerator<string> {
    yield* ["a", "b", never];
  }
  expect((await joinedTexts(source(), String).next()).value).toBe("ab");
});

test("an endless source waits for the reader, and ends with it", async () => {
  const ended = Promise.withResolvers<number>();
  function* source(): Generator<string> {
    let count = 0;
    try {
      for (; ; count++) yield "x".repeat(1024);
    } finally {
      ended.resolve(count);
    }
  }
  const joined = joinedTexts(source(), String);
  await joined.next();
  for (let turns = 0; turns < 10; turns++) await turn();
  await joined.return(undefined);
  expect(await ended.promise).toBeLessThanOrEqual(512);
});
