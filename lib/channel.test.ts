import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  CHANNEL_SIGNALS,
  type ChannelInput,
  type ChannelOutput,
  decodeControl,
  decodeInput,
  decodeOutput,
  encodeControl,
  encodeInput,
  encodeOutput,
} from "./channel.ts";
import { fault, OrchError } from "./errors.ts";

const data = fc.uint8Array({ minLength: 1, maxLength: 100 });
const length = fc.integer({ min: 1, max: 65_535 });

const inputs: fc.Arbitrary<ChannelInput> = fc.oneof(
  fc.record({ kind: fc.constant("stdin" as const), data }),
  fc.constant({ kind: "stdin-end" as const }),
  fc.record({ kind: fc.constant("resize" as const), columns: length, rows: length }),
  fc.record({ kind: fc.constant("signal" as const), signal: fc.constantFrom(...CHANNEL_SIGNALS) }),
);
const outputs: fc.Arbitrary<ChannelOutput> = fc.oneof(
  fc.constant({ kind: "started" as const, hasTerminal: true, file: null }),
  fc.record({ kind: fc.constantFrom("stdout" as const, "stderr" as const), data }),
  fc.constant({ kind: "stdout-end" as const }),
  fc.record({ kind: fc.constant("exit" as const), code: fc.integer({ min: 0, max: 255 }) }),
  fc.constant({ kind: "fault" as const, fault: fault("not-found", "Gone", "") }),
);

test("every message arrives as it was sent, also from the middle of a buffer", async () => {
  await fc.assert(
    fc.property(inputs, outputs, (input, output) => {
      expect(decodeInput(within(encodeInput(input)))).toEqual(input);
      const decoded = decodeOutput(within(encodeOutput(output)), (json) => JSON.parse(json));
      expect(decoded).toEqual(output);
    }),
  );
});

/** Puts a message between other bytes, as a network does. */
function within(message: Uint8Array): Uint8Array {
  const buffer = new Uint8Array(message.length + 10).fill(7);
  buffer.set(message, 5);
  return buffer.subarray(5, 5 + message.length);
}

test("the frames are those of the Engine API", () => {
  const frame = encodeOutput({ kind: "stderr", data: Buffer.from("no") });
  expect([...frame]).toEqual([2, 0, 0, 0, 0, 0, 0, 2, 110, 111]);
});

test("anything else from a client is refused as invalid, and never crashes the reader", async () => {
  const wrong = [
    new Uint8Array(),
    Buffer.from("ls -l /tmp"),
    encodeInput({ kind: "stdin", data: Buffer.from("cut off") }).subarray(0, 10),
    encodeOutput({ kind: "stdout", data: Buffer.from("the wrong direction") }),
    encodeControl({ kind: "signal", signal: "SIGKILL" }),
    encodeControl({ kind: "resize", columns: 0, rows: 1e9 }),
    encodeControl({ kind: "exit", code: 0 }),
    encodeControl([1]),
  ];
  for (const message of wrong) expect(() => decodeInput(message)).toThrow(OrchError);
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (message) => {
      for (const decode of [decodeInput, decodeControl])
        expect(errorOf(() => decode(message))).toSatisfy(
          (error) => error === null || error instanceof OrchError,
        );
    }),
  );
});

function errorOf(run: () => unknown): unknown {
  try {
    run();
    return null;
  } catch (error) {
    return error;
  }
}
