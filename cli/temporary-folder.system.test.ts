import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { withTemporaryFolder } from "./temporary-folder.ts";

test.each(["SIGINT", "SIGTERM"] as const)(
  "%s removes the folders, and ends the command",
  async (signal) => {
    const script = `import { withTemporaryFolder as within } from "${import.meta.dirname}/temporary-folder.ts";
    await within((a) => within((b) => new Promise(() => {
      console.log(a, b);
      process.stdin.resume();
    })));`;
    const child = spawn(process.execPath, ["--input-type=module", "--eval", script]);
    const folders = String(await once(child.stdout, "data"))
      .trim()
      .split(" ");
    expect(folders.map(existsSync)).toEqual([true, true]);
    child.kill(signal);
    expect(await once(child, "exit")).toEqual([null, signal]);
    expect(folders.map(existsSync)).toEqual([false, false]);
  },
);

test("the folder of a command that was killed long ago is removed, and a running one's stays", async () => {
  const left = mkdtempSync(join(tmpdir(), "orch-sending-"));
  utimesSync(left, 0, 0);
  const seen = await withTemporaryFolder((running) =>
    withTemporaryFolder(async () => [left, running].map(existsSync)),
  );
  expect(seen).toEqual([false, true]);
});
