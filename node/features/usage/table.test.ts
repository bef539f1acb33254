import { expect, test } from "vitest";
import { KINDS, surplusHours, UsageTable } from "./table.ts";

test("the table keeps a whole day, and at most 25 hours", () => {
  const table = new UsageTable();
  const last = 3 * 1_440 + 7;
  for (let minute = 0; minute <= last; minute++) {
    table.put("service", "shop.web", minute, [minute, 1, 1]);
    table.prune(minute);
  }
  expect(table.hours).toHaveLength(25);
  const day = table.steps("service", "shop.web", {
    from: last - 1_439,
    step: 1,
    steps: 1_440,
    last,
  });
  expect(day).toHaveLength(1_440);
  expect(day.at(-1)).toEqual([1_439, 1, last, 1, 1]);
});

test("a date that is wrong for a while, as after a boot, deletes no later hours", () => {
  expect(surplusHours([500_000, 500_001, 0], 0)).toEqual([]);
  expect(surplusHours([500_000, 500_001, 0], 500_002)).toEqual([0]);
  const future = Array.from({ length: 25 }, (_, at) => 900_000 + at);
  expect(surplusHours([...future, 500_000], 500_000)).toEqual([900_024]);
});

test("too many routes are refused, and push out nothing else", () => {
  const table = new UsageTable();
  const span = { from: 0, step: 1, steps: 1, last: 0 };
  for (let n = 0; n < 1_000; n++) table.put("route", `d${n}.example.com`, 0, [1]);
  table.put("service", "shop.web", 0, [1, 1, 1]);
  expect(table.names("route", span)).toHaveLength(KINDS.route.most);
  expect(table.names("service", span)).toEqual(["shop.web"]);
  expect([table.isFull("route", span), table.isFull("service", span)]).toEqual([true, false]);
});
