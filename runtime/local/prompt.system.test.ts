import { PassThrough } from "node:stream";
import { text } from "node:stream/consumers";
import { expect, test } from "vitest";
import { answerAt } from "./prompt.ts";

test.each([
  ["Ctrl-C interrupts the question", "\u0003", "interrupted"],
  ["Ctrl-D gives no answer", "\u0004", null],
  ["a line is the answer", "yes\r", "yes"],
  ["a correction is not part of the answer", "yex\u007fs\r", "yes"],
])("%s", async (_, keys, answer) => {
  for (const echo of ["shown", "hidden"] as const) {
    const [input, output] = [new PassThrough(), new PassThrough()];
    const asked = answerAt(input, output, "Sure? ", echo);
    input.write(keys);
    expect(await asked).toBe(answer);
    output.end();
    expect(await text(output)).toMatch(echo === "hidden" ? /^Sure\? \n$/ : /Sure\? /);
  }
});
