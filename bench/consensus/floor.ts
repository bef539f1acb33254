import type { Socket } from "node:net";
import { performance } from "node:perf_hooks";
import { encodeFrame, FRAME, takeFrame } from "./frames.ts";
import { openSocket, type LaneTarget } from "./lane.ts";
import type { FloorResult, Times } from "./messages.ts";
import { quantile } from "./numbers.ts";
import { Cutter } from "./turn-writer.ts";

/** The approximate size of an entry with a value of 256 bytes, on disk and in a message. */
const ENTRY_BYTES = 300;

/**
 * Measures the minimum latency of a write on this machine, with plain processes (echo.ts). It
 * measures a round trip over TCP, and a round trip with an fdatasync. Then it sends the same
 * request to three processes on one disk, and waits for two answers.
 */
export async function measureFloor(
  targets: readonly LaneTarget[],
  seconds: number,
): Promise<FloorResult> {
  const echoes = await Promise.all(targets.map((target) => openEcho(target)));
  const first = echoes.slice(0, 1);
  const result = {
    roundTrip: await measure(first, FRAME.echo, 1, seconds / 3),
    synced: await measure(first, FRAME.sync, 1, seconds / 3),
    quorum: await measure(echoes, FRAME.sync, 2, seconds / 3),
  };
  for (const { socket } of echoes) socket.destroy();
  return result;
}

interface Echo {
  readonly socket: Socket;
  /** Called with the number of the request that was answered. */
  answered: (id: number) => void;
}

async function openEcho(target: LaneTarget): Promise<Echo> {
  const socket = await openSocket(target);
  const echo: Echo = { socket, answered: () => undefined };
  const cutter = new Cutter((bytes) => takeFrame(bytes, (id) => echo.answered(id)));
  socket.on("data", (chunk: Buffer) => cutter.push(chunk));
  return echo;
}

async function measure(
  echoes: readonly Echo[],
  kind: number,
  needed: number,
  seconds: number,
): Promise<Times> {
  const times: number[] = [];
  const body = Buffer.alloc(ENTRY_BYTES, 1);
  const endMs = performance.now() + seconds * 1000;
  for (let id = 1; performance.now() < endMs; id++) {
    const startMs = performance.now();
    await ask(echoes, kind, id, body, needed);
    times.push(performance.now() - startMs);
  }
  return { p50Ms: quantile(times, 0.5), p99Ms: quantile(times, 0.99) };
}

function ask(
  echoes: readonly Echo[],
  kind: number,
  id: number,
  body: Buffer,
  needed: number,
): Promise<void> {
  return new Promise((resolve) => {
    let count = 0;
    for (const echo of echoes) {
      echo.answered = (answered) => {
        // Ignore late answers to earlier requests.
        if (answered !== id) return;
        count += 1;
        if (count === needed) resolve();
      };
      echo.socket.write(encodeFrame(id, kind, body));
    }
  });
}
