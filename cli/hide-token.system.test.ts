import { execFile, spawnSync } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ORCH } from "../test/fixtures/api.ts";

/** Makes stdin non-blocking, as a bundle and some callers do, and reports each read that fails. */
const PRELOAD = `data:text/javascript,${encodeURIComponent(`
  import fs from "node:fs";
  import { syncBuiltinESMExports } from "node:module";
  process.stdin;
  const { readSync } = fs;
  fs.readSync = (...words) => {
    try { return readSync(...words); } catch (error) { fs.writeSync(2, "waiting\\n"); throw error; }
  };
  syncBuiltinESMExports();`)}`;

test("--token - waits for a pipe whose token comes late", async () => {
  const env = { ...process.env, NODE_OPTIONS: `--import=${PRELOAD}` };
  const running = promisify(execFile)(ORCH, ["version", "--token", "-"], { env });
  running.child.stderr?.once("data", () => running.child.stdin?.end("late\n"));
  expect(await running).toMatchObject({
    stdout: expect.stringContaining("orch "),
    stderr: expect.stringContaining("waiting"),
  });
});

test.each([
  ["UTF-16", Buffer.from("\uFEFFtoken\r\nrest", "utf16le"), "rest"],
  ["big-endian UTF-16", Buffer.from("\uFEFFtoken\r\n", "utf16le").swap16(), ""],
])("--token - takes exactly one line in %s", (_name, input, rest) => {
  const script = '"$0" version --token - >/dev/null && cat';
  const { status, stdout } = spawnSync("sh", ["-c", script, ORCH], { input });
  expect([status, stdout.toString("utf16le")]).toEqual([0, rest]);
});
