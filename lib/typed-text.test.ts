import { expect, test } from "vitest";
import { decodeText, strayLine } from "./typed-text.ts";

const TEXT = "a\r\nü😀\uFFFD\n";
const utf16 = (): Buffer => Buffer.from(`\uFEFF${TEXT}`, "utf16le");

test.each([
  ["UTF-8", Buffer.from(TEXT)],
  ["UTF-8 with a mark", Buffer.from(`\uFEFF${TEXT}`)],
  ["UTF-16", utf16()],
  ["big-endian UTF-16", utf16().swap16()],
])("%s gives the text, with its own replacement character", (_name, bytes) => {
  expect(decodeText(bytes)).toBe(TEXT);
  expect(strayLine(decodeText(bytes))).toBeNull();
});

test.each([
  ["Windows-1252", Buffer.from("a\r\nb\rü\n", "latin1"), 3],
  ["UTF-16 without a mark", Buffer.from("a\nb", "utf16le"), 1],
  ["UTF-16 that was cut off", Buffer.from("\uFEFFa\nb", "utf16le").subarray(0, -1), 2],
])("%s is found with its line", (_name, bytes, line) => {
  expect(strayLine(decodeText(bytes))).toBe(line);
});
