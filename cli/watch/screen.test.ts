import * as fc from "fast-check";
import { expect, test } from "vitest";
import { type Frame, frameLines, type Size } from "./screen.ts";

function texts(count: number, size: Size | null, over: Partial<Frame> = {}): string[] {
  const rows = Array.from({ length: count }, (_, at) => [`task-${at}`, "some long message"]);
  const styles = rows.map((_, at) => (at % 10 === 9 ? "red" : null));
  const table = { header: ["TASK", "MESSAGE"], rows, styles } as const;
  const frame = { title: "title", isFault: false, table, warnings: [], ...over };
  return frameLines(frame, size).map((line) => (typeof line === "string" ? line : line.text));
}

test("a table that is too long keeps its problems, and says what is missing", () => {
  const firstWords = texts(20, { columns: 80, rows: 7 }).map((line) => line.split("  ")[0]);
  expect(firstWords).toEqual(["title", "TASK", "task-0", "task-9", "task-19", "… and 17 more"]);
  expect(texts(50, { columns: 80, rows: 7 }).at(-1)).toBe("… and 47 more, 2 with a problem");
  expect(texts(4, { columns: 80, rows: 7 }).at(-1)).toContain("task-3");
  expect(texts(50, null)).toHaveLength(52);
});

test("a frame fits any terminal, and a fault is wrapped and not cut", async () => {
  const title = "No node answers at unix:///a/very/long/path/of/a/data/folder/orch.sock. Wait.";
  const size = fc.record({
    columns: fc.integer({ min: 32, max: 200 }),
    rows: fc.integer({ min: 6, max: 60 }),
  });
  await fc.assert(
    fc.property(fc.nat(99), size, fc.array(fc.lorem({ maxCount: 30 })), (count, fit, warnings) => {
      const lines = texts(count, fit, { title, warnings });
      expect(lines.length).toBeLessThan(fit.rows);
      for (const line of lines) expect(line.length).toBeLessThanOrEqual(fit.columns);
      expect(lines.join("").replaceAll(" ", "")).toContain(title.replaceAll(" ", ""));
    }),
  );
});
