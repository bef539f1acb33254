import { expect, test } from "vitest";
import { backupSealer, openedBackup } from "./sealed-backup.ts";

const KEY = Buffer.alloc(32, 1).toString("base64url");
const PLAIN = ['{"orchBackup":1}', '{"PASSWORD":"canary ü\u2028"}', '{"b":2}', '{"lines":3}'];
const SEALED = PLAIN.map(backupSealer(KEY, "salt")).join("").trimEnd().split("\n");

function opened(lines: readonly string[], key: string = KEY): Promise<string[]> {
  return Array.fromAsync(openedBackup(lines, "b", () => Promise.resolve(key)));
}

test("a sealed backup shows only its salt, and opens with its key", async () => {
  const decoded = SEALED.map((line) => Buffer.from(line, "base64url").toString("latin1"));
  expect([...SEALED, ...decoded].join()).not.toContain("canary");
  expect(JSON.parse(SEALED[0] ?? "")).toMatchObject({ orchBackup: 2, salt: "salt" });
  expect(await opened(SEALED)).toEqual(PLAIN);
});

test("a plain backup needs no key", async () => {
  const lines = openedBackup(PLAIN, "b", () => Promise.reject(new Error("asked")));
  expect(await Array.fromAsync(lines)).toEqual(PLAIN);
});

test("a wrong key is not taken for damage", async () => {
  await expect(opened(SEALED, "A".repeat(43))).rejects.toThrow("another passphrase");
});

test.each<[string, readonly string[]]>([
  ["left out", SEALED.toSpliced(2, 1)],
  ["repeated", SEALED.toSpliced(2, 0, SEALED[1] ?? "")],
  ["cut off", SEALED.with(2, SEALED[2]?.slice(0, -4) ?? "")],
  ["replaced by a plain one", SEALED.with(2, PLAIN[1] ?? "")],
])("a line that was %s is refused", async (_, lines) => {
  await expect(opened(lines)).rejects.toMatchObject({
    fault: { code: "data-damaged", message: expect.stringContaining("line 3") },
  });
});
