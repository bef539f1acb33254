import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openAt } from "../../test/fixtures/disk-folders.ts";
import { NO_WRITE } from "../core/ports/disk.ts";
import { renewLog } from "./data-dir.ts";
import { FORMAT_FILE, formatText } from "./format-file.ts";

const WRITE = { ...NO_WRITE, worker: { assignments: [], reports: [], ending: [] } };

/** A folder that an older orch has created. */
async function oldFolder() {
  const path = mkdtempSync(join(tmpdir(), "orch-format-"));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  await (await openAt(path)).disk.close();
  const file = join(path, FORMAT_FILE);
  writeFileSync(file, formatText(2, "0.1.0"));
  const writeAt = async (featureLevel: number): Promise<unknown> => {
    const { disk } = await openAt(path);
    try {
      await disk.write(WRITE, featureLevel);
    } finally {
      await disk.close();
    }
    return JSON.parse(readFileSync(file, "utf8"));
  };
  return { path, file, writeAt };
}

test("a folder has a level's format from its first write at that level, until it gets a new log", async () => {
  const { path, writeAt } = await oldFolder();
  expect(await writeAt(4)).toEqual({ format: 5, createdBy: "orch 1.2.3" });
  expect(await writeAt(5)).toMatchObject({ format: 6 });
  // A restarted worker does not know the level until it reaches the manager.
  expect(await writeAt(4)).toMatchObject({ format: 6 });
  renewLog(path, "1.2.3");
  expect(await writeAt(4)).toMatchObject({ format: 5 });
});

test("the log gets nothing of a level before the folder has the new format", async () => {
  const { path, file, writeAt } = await oldFolder();
  mkdirSync(`${file}.tmp`);
  await expect(writeAt(5)).rejects.toThrow(`cannot write ${FORMAT_FILE}`);
  const { disk, image } = await openAt(path);
  await disk.close();
  expect(image.worker).toBeNull();
});
