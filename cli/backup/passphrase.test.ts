import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { openBackup, seal } from "../../runtime/local/sealing.ts";
import { keyFrom, readBackupKey, readPassphrase } from "./passphrase.ts";

const WORDS = "süße worte";
/** A passphrase file in hex, and a secret that release 0.4.0 has sealed with it for a backup. */
const RECORDED = [
  [
    "a byte order mark",
    "efbbbf73c3bcc39f6520776f7274650a",
    "AUTz2I-cnAv8DG4gMNCiMlmGooF6UMrC43a-heNdDh6mZazKYwI",
  ],
  [
    "trailing spaces",
    "73c3bcc39f6520776f72746520200a",
    "AXu7xsHtcGvB836gjwhg1LnbHZPMsbKrRDO7zZGbu9PqjI53FeE",
  ],
  [
    "a lone CR",
    "73c3bcc39f6520776f7274650d",
    "AcsTtvTdT_ycgyBnkOl6AT4vjlalZ_jAzuNVnzel8oHiBbS4awg",
  ],
  ["CRLF", "73c3bcc39f6520776f7274650d0a", "AY2VDV83XHvYS10CaCDHysiTYj4GE_kpVFr_4_B3snOWPVc71yw"],
  [
    "UTF-16",
    "fffe7300fc00df006500200077006f007200740065000d000a00",
    "ASZwUSwRU_xyyf8us--qPEYwO-Cey-TzkIdhVLlkHexIGWcOB9g",
  ],
  [
    "big-endian UTF-16",
    "feff007300fc00df006500200077006f007200740065",
    "AbXPsAzXy0ncrTkyqCbLFut-hembFypO1HHi7lamJiPgutXEgU8",
  ],
  [
    "UTF-16 without a mark",
    "7300fc00df006500200077006f00720074006500",
    "AacAb_eKixDafHfb3ZLgt2Ldup-8lMkWzhk26dKdlT9bWJwbUI4",
  ],
  [
    "Windows-1252",
    "73fcdf6520776f7274650d0a",
    "ARwT5pEq4DTvOUuQH034MdVgRHsLry6qBXmZpDOkzskv9q2Zzlc",
  ],
  ["random bytes", "9f00c328f0e2820d41ff", "AfE3bWWjs1ivnVw3ate-dN2Fqavzz8CpxjwYDx4vxeMBNzyY5zA"],
] as const;
const [TEXTS, OTHERS] = [RECORDED.slice(0, 6), RECORDED.slice(6)];

const folder = mkdtempSync(join(tmpdir(), "orch-passphrase-"));
afterAll(() => rmSync(folder, { recursive: true }));

function saved(content: Uint8Array | string): string {
  writeFileSync(join(folder, "phrase"), content);
  return join(folder, "phrase");
}

function keyFor(content: Uint8Array | string, data: string): string {
  return readBackupKey(saved(content), "salt", { job: null, name: "s", data });
}

test.each(RECORDED)("a file with %s opens the backup of an earlier release", (_kind, hex, data) => {
  const key = keyFor(Buffer.from(hex, "hex"), data);
  expect(Buffer.from(openBackup(key, "s", data)).toString()).toBe("x");
});

test.each(TEXTS)("a file with %s gives a new backup the plain words", (_kind, hex) => {
  expect(readPassphrase(saved(Buffer.from(hex, "hex")))).toBe(WORDS);
});

test.each(OTHERS)("a file with %s makes no new backup", (_kind, hex) => {
  expect(() => readPassphrase(saved(Buffer.from(hex, "hex")))).toThrow(
    /^Line 1 of \S+phrase has bytes that are not text in UTF-8$/,
  );
});

test("a new backup opens with its words in any form, and with no other words", () => {
  const key = keyFrom(WORDS, "salt");
  const data = seal(Buffer.from(key, "base64url"), "s", Buffer.from("x"));
  expect(keyFor(Buffer.from(`\uFEFF${WORDS} \r\nA note`, "utf16le"), data)).toBe(key);
  expect(() => keyFor("other words", data)).toThrow("the backup has another passphrase");
  expect(() => keyFor(Buffer.from(WORDS, "latin1"), data)).toThrow("not text in UTF-8");
});
