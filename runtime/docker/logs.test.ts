import { describe, expect, test } from "vitest";
import type { LogLine } from "../engine.ts";
import { demultiplex, dockerLogs, framesOf, type LogSource } from "./logs.ts";

const HOUR = 3_600_000;
const BEGIN = Date.UTC(2026, 0, 2, 3);

/**
 * A container that stores its output as the engine does: in the order of writing, with the engine's
 * time on each line. The engine's clock may be changed at any time.
 */
class Container {
  now = BEGIN;
  startedAtMs: number | null = BEGIN;
  /**
   * The steps that run after a reader has read everything. When none is left, the container is
   * gone.
   */
  readonly #steps: (() => void)[];
  #lines: { readonly timeMs: number; readonly text: string }[] = [];
  #written = 0;

  constructor(...steps: (() => void)[]) {
    this.#steps = steps;
  }

  /** Starts the container. It writes lines with rising numbers and ends. */
  runs(lines: number): void {
    this.startedAtMs = this.now;
    for (let i = 0; i < lines; i++) {
      this.now += 7;
      this.#written += 1;
      this.#lines.push({ timeMs: this.now, text: `line ${this.#written}` });
    }
  }

  /** The engine deletes its oldest lines. */
  rotates(kept: number): void {
    this.#lines = this.#lines.slice(-kept);
  }

  readonly source: LogSource = {
    now: () => Promise.resolve(this.now),
    startedAtMs: () => Promise.resolve(this.startedAtMs),
    output: ({ since }) => {
      const sinceMs = Number(since ?? 0) * 1_000;
      const from = this.#lines.findIndex(({ timeMs }) => timeMs >= sinceMs);
      const frames = (from === -1 ? [] : this.#lines.slice(from)).map(frame);
      const step = this.#steps.shift();
      if (step === undefined) this.startedAtMs = null;
      else step();
      return Promise.resolve(frames);
    },
  };
}

function frame({ timeMs, text }: { readonly timeMs: number; readonly text: string }): Buffer {
  const stamp = new Date(timeMs).toISOString().replace("Z", "000000Z");
  const body = Buffer.from(`${stamp} ${text}\n`);
  const header = Buffer.from([1, 0, 0, 0, 0, 0, 0, 0]);
  header.writeUInt32BE(body.length, 4);
  return Buffer.concat([header, body]);
}

async function read(
  { source }: Container,
  options: { readonly follow?: boolean; readonly agoMs?: number } = {},
): Promise<string[]> {
  const { follow = true, agoMs } = options;
  const since = agoMs === undefined ? null : ({ kind: "ago", ms: agoMs } as const);
  const { signal } = new AbortController();
  const lines: LogLine[] = [];
  for await (const line of dockerLogs(source, { follow, tail: null, since, signal }))
    lines.push(line);
  return lines.map(({ text }) => text);
}

function numbered(from: number, to: number): string[] {
  return Array.from({ length: to - from + 1 }, (_, index) => `line ${from + index}`);
}

describe.concurrent.each([0, HOUR, -HOUR, -10])(
  "if the engine's clock is set by %i ms between runs",
  (jump) => {
    test("a reader with `follow` gets every line once", async () => {
      const container: Container = new Container(
        () => {
          container.now += jump;
          container.runs(5);
        },
        // Nothing is new in this round.
        () => undefined,
        () => {
          container.now -= jump;
          container.runs(5);
        },
        () => undefined,
      );
      container.runs(5);
      expect(await read(container)).toEqual(numbered(1, 15));
    });

    test("lines that the engine has deleted don't hide the new ones", async () => {
      const container: Container = new Container(
        () => {
          container.now += Math.max(jump, 0) + 10;
          container.runs(5);
          container.rotates(3);
        },
        () => undefined,
      );
      container.runs(5);
      expect(await read(container)).toEqual([...numbered(1, 5), ...numbered(8, 10)]);
    });
  },
);

test("a duration as `since` counts from the engine's own date", async () => {
  const container = new Container();
  container.now = BEGIN + 50 * 365 * 24 * HOUR;
  container.runs(3);
  container.now += HOUR;
  container.runs(3);
  expect(await read(container, { follow: false, agoMs: HOUR / 2 })).toEqual(numbered(4, 6));
});

test.each([7, 16_415, 1e6])(
  "long lines of a terminal stay whole in chunks of %i bytes",
  async (size) => {
    const [stamp, part] = ["2026-01-02T03:04:05.123456789Z ", "x".repeat(16_384)];
    const bytes = Buffer.from(`${stamp}a\r\n${stamp}${part}${stamp}${part}${stamp}y\r\n${stamp}z`);
    const chunks: Buffer[] = [];
    for (let at = 0; at < bytes.length; at += size) chunks.push(bytes.subarray(at, at + size));
    const texts: string[] = [];
    for await (const { text } of demultiplex(framesOf(chunks)))
      texts.push(text.replaceAll(part, "X"));
    expect(texts).toEqual(["a", "XXy", "z"]);
  },
);
