import * as fc from "fast-check";
import { expect, test } from "vitest";
import { isNews, liveLines, plainLine } from "./progress-lines.ts";

const MIB = 1024 * 1024;
const sending = { key: "web", text: "sending 2 layers", doneBytes: MIB, totalBytes: 4 * MIB };

test("a narrow terminal cuts the text and keeps the bar and the bytes", () => {
  const lines = [
    { ...sending, text: "sending the layers that the cluster lacks" },
    { key: "worker", text: "1/2 running\u001B[2J" },
  ];
  expect(liveLines(lines, "*", { columns: 60, rows: 24 })).toMatchInlineSnapshot(`
    [
      "* web     sending the laye…  ██░░░░░░░  1.00 MiB / 4.00 MiB",
      "* worker  1/2 running",
    ]
  `);
});

test("the lines fit every terminal", async () => {
  const line = fc.record(
    { key: fc.string(), text: fc.string(), doneBytes: fc.nat(), totalBytes: fc.nat() },
    { requiredKeys: ["key", "text"] },
  );
  const size = fc.integer({ min: 2, max: 60 });
  await fc.assert(
    fc.property(fc.array(line), size, size, (lines, columns, rows) => {
      const drawn = liveLines(lines, "*", { columns, rows });
      expect(drawn).toHaveLength(Math.min(lines.length, rows - 1));
      expect(drawn.filter(({ length }) => length >= columns)).toEqual([]);
    }),
  );
});

test("a pipe gets new words at once, new numbers every few seconds, and nothing twice", () => {
  const further = { ...sending, text: "sending 3 layers", doneBytes: 2 * MIB };
  expect(isNews(sending, { ...sending, text: "loading" }, 0)).toBe(true);
  expect(isNews(sending, further, 1_000)).toBe(false);
  expect(isNews(sending, further, 5_000)).toBe(true);
  expect(isNews(sending, sending, 60_000)).toBe(false);
  expect(plainLine(sending)).toMatchInlineSnapshot(`"web: sending 2 layers (1.00 MiB / 4.00 MiB)"`);
});
