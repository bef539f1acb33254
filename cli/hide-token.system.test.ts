import { execFile } from "node:child_process";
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
