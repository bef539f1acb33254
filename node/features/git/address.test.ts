import { expect, test } from "vitest";
import { readAddress } from "./address.ts";

const SETTINGS = { branch: null, files: [], builder: null, grants: [], previews: null };

test.each([
  ["git@github.com:acme/shop.git", null],
  ["ssh://git@host:2222/acme/shop.git", null],
  ["https://host/acme/shop.git", null],
])("%s is an address", (url, login) => {
  expect(readAddress({ ...SETTINGS, url })).toEqual({ url, login });
});

test.each([
  ["https://ann:hu%2Fsh@host/a.git", undefined, "ann", "hu/sh"],
  ["https://hush@host/a.git", undefined, "hush", "hush"],
  ["https://ann@host/a.git", "hush", "ann", "hush"],
  ["https://host/a.git", "hush", "oauth2", "hush"],
])("the login of %s stays out of the address that users see", (url, given, user, token) => {
  expect(readAddress({ ...SETTINGS, url, token: given })).toEqual({
    url: "https://host/a.git",
    login: { origin: "https://host", user, token },
  });
});

test.each([
  "/var/lib/repo",
  "./repo",
  "file:///var/lib/repo",
  "ext::sh",
  "--upload-pack=id",
  "-oProxyCommand=id:x",
  "ssh://-oProxyCommand=id/x",
  "ssh://git:hush@host/x",
  "https://host/a b",
])("%s is refused", (url) => {
  expect(() => readAddress({ ...SETTINGS, url })).toThrow("not that of a git repository");
});
