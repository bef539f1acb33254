import { expect, test } from "vitest";
import { ResumePoint } from "./resume-point.ts";

/** Each word is a line, and begins with its time. Returns the new ones. */
function stream(point: ResumePoint, words: string): string {
  point.restart();
  const isNew = (text: string): boolean =>
    point.accept({ timeMs: Number.parseInt(text, 10), text });
  return words.split(" ").filter(isNew).join(" ");
}

test.each([
  ["a broken connection", "1a 2a 2b", "2a 2b 2c 3a", "2c 3a"],
  ["a tail that began within a millisecond", "2b 2c", "2a 2b 2c 2d", "2d"],
  ["a clock that was set back", "1a 9a 2a", "9a 2a 3a", "3a"],
  ["lines that were rotated away", "1a 1b", "5a", "5a"],
])("after %s, no line is lost or repeated", (_, first, second, news) => {
  const point = new ResumePoint();
  expect(stream(point, first)).toBe(first);
  expect(stream(point, second)).toBe(news);
});
