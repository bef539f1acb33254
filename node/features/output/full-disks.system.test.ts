import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { FullDisks } from "./full-disks.ts";

test("a period is saved when the disk takes it, and concerns only the ranges that touch it", async () => {
  const parent = mkdtempSync(join(tmpdir(), "orch-full-"));
  onTestFinished(() => rmSync(parent, { recursive: true }));
  // The missing folder refuses writes as a full disk does.
  const folder = join(parent, "data");
  const disks = new FullDisks(folder);
  for (const atMs of [100_000, 105_000, 110_000, 500_000]) await disks.note(true, atMs);
  mkdirSync(folder);
  await disks.note(false, 505_000);
  const again = new FullDisks(folder);
  expect(again.lastIn(0, Infinity)).toBe(500_000);
  expect(again.lastIn(112_000, 200_000)).toBe(100_000);
  expect([again.lastIn(0, 80_000), again.lastIn(130_000, 400_000)]).toEqual([null, null]);
});
