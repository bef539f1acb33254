import { expect, test } from "vitest";
import { utf8Bytes } from "../../lib/bytes/utf8.ts";
import { encodeEnvelope } from "../cluster.ts";

function sum(parts: readonly { byteLength: number }[]): number {
  return parts.reduce((total, { byteLength }) => total + byteLength, 0);
}

test("log entries keep little more memory than their size, whatever is sent between them", () => {
  const command = { kind: "feature-level", level: 2 } as const;
  const entries = Array.from({ length: 10_000 }, (_, timeMs) => {
    utf8Bytes("x".repeat(4_000));
    return encodeEnvelope({ command, timeMs, key: null, since: null });
  });
  expect(sum([...new Set(entries.map(({ buffer }) => buffer))])).toBeLessThan(2 * sum(entries));
});
