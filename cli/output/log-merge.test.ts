import { expect, test } from "vitest";
import { mergeByTime, ResumePoint } from "./log-merge.ts";
import type { SourceLine } from "./log-merge.ts";

async function* lines(
  source: string,
  times: readonly string[],
): AsyncGenerator<SourceLine<string>, void> {
  for (const time of times) yield { source, stream: "stdout", time, text: `${source}@${time}` };
}

test("lines are merged by time, and those with the same time by the order of the streams", async () => {
  const merged = [];
  for await (const line of mergeByTime([
    lines("a", ["1", "4", "4"]),
    lines("b", []),
    lines("c", ["2", "4", "5"]),
  ])) {
    merged.push(line.text);
  }
  expect(merged).toEqual(["a@1", "c@2", "a@4", "a@4", "c@4", "c@5"]);
});

test("after a broken connection, no line is lost or repeated", () => {
  const resume = new ResumePoint();
  expect(resume.since).toBeNull();
  expect(["1", "2", "2"].map((time) => resume.accept(time))).toEqual([true, true, true]);
  expect(resume.since).toBe("2");
  resume.restart();
  // The node repeats the lines from time 2 on. Two of them arrived before, and the other two are
  // new.
  expect(["2", "2", "2", "3"].map((time) => resume.accept(time))).toEqual([
    false,
    false,
    true,
    true,
  ]);
  resume.restart();
  expect(["3", "3"].map((time) => resume.accept(time))).toEqual([false, true]);
});
