import { Duplex } from "node:stream";
import { expect, test } from "vitest";
import { newCounters } from "../counters.ts";
import { frameHead } from "../frame-stream.ts";
import { LIMITS } from "../network-limits.ts";
import { BULK_FRAME } from "../protocols.ts";
import { SocketLink } from "./socket-link.ts";

const frame = (payload: Buffer, type: number = BULK_FRAME.chunk) =>
  Buffer.concat([frameHead(type, payload), payload]);

/** A link whose peer never reads. */
function open() {
  const [socket, counters] = [new Duplex({ read() {}, write() {} }), newCounters()];
  const link = new SocketLink(socket, LIMITS, counters);
  return { link, counters, receive: (bytes: Buffer) => socket.emit("data", bytes) };
}

test.each([1, 2, 5, 6, 7, 100, 1_000])(
  "frames arrive whole in pieces of %i bytes",
  async (size) => {
    const payloads = [0, 1, 300, 0, 4, 95].map((bytes, at) => Buffer.alloc(bytes, at));
    const [{ link, receive }, wire] = [open(), Buffer.concat(payloads.map((each) => frame(each)))];
    for (let at = 0; at < wire.length; at += size) receive(wire.subarray(at, at + size));
    for (const payload of payloads) expect((await link.next(link.gone)).payload).toEqual(payload);
  },
);

test.each([
  ["a frame without a type", Buffer.alloc(5)],
  ["a frame that is too long", frame(Buffer.alloc(LIMITS.bulkChunkBytes + 1)).subarray(0, 5)],
  ["large frames beyond the window", Buffer.concat(Array(4).fill(frame(Buffer.alloc(600_000))))],
  ["empty frames beyond the window", Buffer.concat(Array(5_000).fill(frame(Buffer.alloc(0))))],
])("%s ends the link", (_, wire) => {
  const { link, counters, receive } = open();
  receive(wire);
  expect([link.gone.aborted, counters.badFrames]).toEqual([true, 1]);
});

test("credit from a peer that does not read cannot fill the memory", async () => {
  const [{ link, receive }, piece] = [open(), Buffer.alloc(1 << 20)];
  receive(frame(Buffer.alloc(4, 255), BULK_FRAME.credit));
  for (let i = 0; i < 12 && !link.gone.aborted; i++) await link.write(BULK_FRAME.chunk, piece);
  expect(link.gone.aborted).toBe(true);
});
