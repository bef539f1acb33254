import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { Credentials } from "../../contract/data/backups.ts";
import { readCredentials } from "./credentials.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-credentials-"));
afterAll(() => rmSync(folder, { recursive: true }));

function saved(name: string, content: Uint8Array | string): string {
  writeFileSync(join(folder, name), content);
  return join(folder, name);
}

function utf16(text: string): Buffer {
  return Buffer.from(`\uFEFF${text}`, "utf16le");
}

/** `existing` is the password of the repository, or null if there is no repository yet. */
async function passwordOf(content: Uint8Array | string, existing: string | null): Promise<string> {
  const opens = ({ password }: Credentials): Promise<boolean> =>
    Promise.resolve(password === existing);
  const flags = { passwordFile: saved("password", content) };
  return (await readCredentials("/backups", flags, true, opens)).password;
}

// The last column is the password that release 0.4.0 has read from the file.
test.each([
  ["a byte order mark", "\uFEFFsüße worte\n", "süße worte"],
  ["trailing spaces", "süße worte  \n", "süße worte"],
  ["a lone CR", "süße worte\r", "süße worte"],
  ["CRLF", "süße worte\r\n", "süße worte"],
  ["Windows-1252", Buffer.from("süße worte\r\n", "latin1"), "s\uFFFD\uFFFDe worte"],
  ["UTF-16", utf16("пароль"), "\uFFFD\uFFFD?\u00040\u0004@\u0004>\u0004;\u0004L\u0004"],
])("a file with %s opens the repository of an earlier release", async (_kind, content, earlier) => {
  expect(await passwordOf(content, earlier)).toBe(earlier);
});

test("a new repository gets the plain words, and none from a file in another encoding", async () => {
  expect(await passwordOf(utf16("пароль"), null)).toBe("пароль");
  expect(await passwordOf(utf16("süße worte\r\n"), null)).toBe("süße worte");
  await expect(passwordOf(Buffer.from("\nsüß", "latin1"), null)).rejects.toThrow(
    /^Line 2 of \S+password has bytes that are not text in UTF-8$/,
  );
});

function withKey(secret: string): Promise<Credentials> {
  const keys = `# Größe\naws_access_key_id = id ; ü\naws_secret_access_key = ${secret}\n`;
  const keysFile = saved("keys", Buffer.from(keys, "latin1"));
  const flags = { passwordFile: saved("password", "p"), keysFile };
  return readCredentials("s3:host/bucket", flags, true, () => Promise.resolve(false));
}

test("a file of keys may have other bytes only in comments", async () => {
  expect((await withKey("#a")).s3).toMatchObject({ keyId: "id", secretKey: "#a" });
  await expect(withKey("ä")).rejects.toThrow(/^Line 3 of \S+keys has bytes/);
});
