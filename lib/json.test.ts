import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseJson } from "./json.ts";

test("JSON without a key __proto__ is parsed as usual", async () => {
  await fc.assert(
    fc.property(fc.json({ stringUnit: "binary" }), (text) => {
      fc.pre(!text.includes("__proto__"));
      expect(parseJson(text)).toEqual(JSON.parse(text));
    }),
  );
});

test.each([
  '["__proto__", "\\u005f_proto__"]',
  '{"a": "{\\"__proto__\\": 1}", "x__proto__": 1, "constructor": 2}',
])("text that only mentions __proto__ is allowed: %s", (text) => {
  expect(parseJson(text)).toEqual(JSON.parse(text));
});

test.each([
  '{"__proto__": 1}',
  '{"__proto__": null}',
  '[0, {"a": [{"b": {"__proto__": {}}}]}]',
  '{"\\u005f_proto__": 1}',
  '{"__\\u0070roto__": 1}',
  '{"__pr\\u006fto__": 1}',
])("a key __proto__ is refused wherever it is: %s", (text) => {
  expect(() => parseJson(text)).toThrow("__proto__");
});

test("deep nesting does not overflow the stack", () => {
  const deep = `${"[".repeat(100_000)}"__proto__"${"]".repeat(100_000)}`;
  expect(() => parseJson(deep)).not.toThrow();
});
