import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, onTestFinished, test } from "vitest";
import type { LogOptions } from "../engine.ts";
import { TornLog } from "./json-file.ts";
import { dockerLogs, framesOf, type LogSource } from "./logs.ts";

const TORN = '{"log":"half';

function entry(second: number, text = `line ${second}`): string {
  const time = `2026-01-02T03:04:0${second}.5Z`;
  return `${JSON.stringify({ log: `${text}\n`, stream: "stderr", time })}\n`;
}

function logWith(files: Record<string, string | Buffer>): string {
  const folder = mkdtempSync(join(tmpdir(), "orch-json-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  for (const [end, content] of Object.entries(files))
    writeFileSync(join(folder, `c-json.log${end}`), content);
  return join(folder, "c-json.log");
}

/** `sends` gives the seconds of the lines that the engine sends for a `tail`. */
async function read(
  path: string,
  sends: (tail?: number) => number[],
  options: Partial<LogOptions> = {},
): Promise<string[]> {
  const log = new TornLog();
  const source: LogSource = {
    torn: () => log.look(path),
    output: ({ tail }) => {
      const lines = sends(tail).map(
        (second) => `2026-01-02T03:04:0${second}.500000000Z sent ${second}\n`,
      );
      return Promise.resolve(framesOf(lines.map((line) => Buffer.from(line))));
    },
    now: () => Promise.resolve(0),
    startedAtMs: () => Promise.resolve(null),
  };
  const { signal } = new AbortController();
  const lines = dockerLogs(source, { follow: false, tail: null, since: null, signal, ...options });
  return (await Array.fromAsync(lines)).map(({ text }) => text);
}

test("all whole entries are read, also those after a torn one", async () => {
  const path = logWith({
    ".1.gz": gzipSync(entry(1) + TORN + entry(2)),
    "": `\0\0${entry(3)}${TORN}`,
  });
  expect(await read(path, () => [1])).toEqual(["line 1", "line 2", "line 3"]);
  const since = { kind: "at", ms: Date.parse("2026-01-02T03:04:03Z") } as const;
  expect(await read(path, () => [], { since })).toEqual(["line 3"]);
  expect(await read(path, () => [3, 4], { follow: true, tail: 2 })).toEqual([
    "line 2",
    "line 3",
    "sent 4",
  ]);
});

test("the engine reads a log that only prints what an entry looks like", async () => {
  const path = logWith({ "": entry(1, entry(2).trim()) + entry(3) });
  expect(await read(path, () => [1, 3])).toEqual(["sent 1", "sent 3"]);
  appendFileSync(path, TORN);
  expect(await read(path, () => [1])).toEqual(["sent 1"]);
  appendFileSync(path, entry(4));
  expect((await read(path, () => [1])).at(-1)).toBe("line 4");
});

test("if the files cannot be read, an output that ends early is an error", async () => {
  const path = logWith({});
  await expect(read(path, (tail) => (tail === 1 ? [3] : [1]))).rejects.toThrow("damaged entry");
  expect(await read(path, (tail) => (tail === 1 ? [3] : [1, 3]))).toEqual(["sent 1", "sent 3"]);
});
