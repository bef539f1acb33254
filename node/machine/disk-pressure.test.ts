import { expect, test } from "vitest";
import { type DiskFigures, diskPressure } from "./disk-pressure.ts";
import type { DiskPressure } from "../../state/nodes/node-record.ts";

/** A disk of 4 TB with blocks of one MiB, of which a hundredth is free. */
function disk(changes: Partial<DiskFigures>): DiskFigures {
  const big = { bsize: 1024 * 1024, blocks: 4e6, bavail: 4e4, files: 2e8, ffree: 2e6 };
  return { disk: "engine", ...big, ...changes };
}

test.each([
  ["a big disk with 40 GB free", {}, null, null],
  ["a big disk with less than 2 GiB free", { bavail: 2047 }, null, "bytes"],
  ["a small disk with a fifth free", { blocks: 1000, bavail: 200 }, null, null],
  ["a small disk with less than a tenth free", { blocks: 1000, bavail: 99 }, null, "bytes"],
  ["few inodes", { ffree: 49_999 }, null, "inodes"],
  ["a file system that counts nothing", { blocks: 0, bavail: 0, files: 0, ffree: 0 }, 10, null],
  ["a higher limit", {}, 50_000, "bytes"],
  ["the limit 0", { bavail: 0, ffree: 0 }, 0, null],
])("%s", (_, changes, minFreeMib, lacks) => {
  const found = diskPressure(
    [disk({ disk: "data", bavail: 1e6 }), disk(changes)],
    null,
    minFreeMib,
  );
  expect(found).toEqual(lacks === null ? null : { disk: "engine", lacks });
});

test("pressure ends only well above the limit at which it begins", () => {
  let pressure: DiskPressure | null = null;
  const seen = [2100, 2000, 2100, 3000, 3100, 2100].map((bavail) => {
    pressure = diskPressure([disk({ bavail })], pressure, null);
    return pressure !== null;
  });
  expect(seen).toEqual([false, true, true, true, false, false]);
});

test("pressure lasts while any of the engine's disks is short", () => {
  const before = { disk: "engine", lacks: "bytes" } as const;
  expect(diskPressure([disk({}), disk({ bavail: 2100 })], before, null)).toEqual(before);
});
