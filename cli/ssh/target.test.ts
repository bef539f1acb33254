import { expect, test } from "vitest";
import { shellWord } from "../../lib/shell.ts";
import { parseSshTarget, sshArguments, sshFault, sshUrl } from "./target.ts";

test.each([
  "ssh://node",
  "ssh://me@example.org@node.example.org:2222",
  "ssh://root@[2001:db8::1]:22/srv/my data/orch.sock",
])("%s is read and written alike, with or without its scheme", (url) => {
  expect(sshUrl(parseSshTarget(url))).toBe(url);
  expect(sshUrl(parseSshTarget(url.slice("ssh://".length)))).toBe(url);
});

test.each(["", "-v", "me@-v", "-l@node", "a b", "a$b", "a:0", "a:65536", "a:", "me:word@a", "::1"])(
  "ssh://%s is refused",
  (text) => {
    expect(() => parseSshTarget(`ssh://${text}`)).toThrow(/Invalid ssh address/);
  },
);

test("only what the address has overrides the user's configuration", () => {
  const limits = { connectS: 10, silentS: 15 };
  expect(sshArguments(parseSshTarget("me@[::1]:2"), "id", limits).slice(-7).join(" ")).toBe(
    "-l me -p 2 -- ::1 sh -c 'id'",
  );
  expect(sshArguments(parseSshTarget("node"), "id", limits).join(" ")).not.toMatch(/ -[lp] /);
});

test("quotes, backslashes and exclamation marks stand outside the quotes", () => {
  expect(shellWord(String.raw`a'b\c!$d`)).toBe(String.raw`'a'\''b'\\'c'\!'$d'`);
});

test("a failure of the script is not one of ssh, and a jump host's reason is kept", () => {
  const target = parseSshTarget("node");
  expect(sshFault(target, { exit: 1, stderr: "Permission denied (publickey)" })).toBeNull();
  const stderr =
    "ssh: connect to host gate port 22: No route to host\r\nkex_exchange_identification: Connection closed by remote host\r\nConnection closed by UNKNOWN port 65535\r\n";
  expect(sshFault(target, { exit: 255, stderr })?.message).toBe(
    "No connection to ssh://node: connect to host gate port 22: No route to host",
  );
  expect(sshFault(target, { exit: "ENOENT", stderr: "" })?.message).toContain("not installed");
});
