import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import type { Login } from "../../../state/services/image.ts";
import { type Credentials, credentialsFor } from "./credentials.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-credentials-"));
afterAll(() => rmSync(folder, { recursive: true }));

for (const [name, script] of Object.entries({
  echo: `read -r host; printf '{"Username":"helper","Secret":"%s %s"}' "$1" "$host"`,
  token: `echo '{"Username":"<token>","Secret":"t"}'`,
  empty: "echo credentials not found in native keychain; exit 1",
  garbage: "echo hunter2",
  failing: `echo '{"Secret":"hunter2"}'; exit 3`,
}))
  writeFileSync(join(folder, `docker-credential-${name}`), `#!/bin/sh\n${script}\n`, {
    mode: 0o755,
  });

function find(config: unknown, host = "r.io", login: Login | null = null): Promise<Credentials> {
  writeFileSync(
    join(folder, "config.json"),
    typeof config === "string" ? config : JSON.stringify(config),
  );
  return credentialsFor(host, login, { DOCKER_CONFIG: folder, PATH: folder });
}

const ENTRY = { auth: btoa("me:a:b") };

test.each([
  [{ auths: { "r.io": ENTRY } }, "r.io", { username: "me", password: "a:b" }],
  [{ auths: { "https://r.io/v2/": ENTRY } }, "r.io", { username: "me" }],
  [{ auths: { "https://index.docker.io/v1/": ENTRY } }, "docker.io", { username: "me" }],
  [{ credsStore: "echo" }, "docker.io", { password: "get https://index.docker.io/v1/" }],
  [{ credsStore: "echo", credHelpers: { "r.io": "token" } }, "r.io", { identitytoken: "t" }],
])("the node's own login is found in %j", async (config, host, auth) => {
  expect(await find(config, host)).toMatchObject({ auth });
});

test.each([
  "",
  { auths: { "r.io": {}, "r.io:5000": ENTRY, "r.io.example": ENTRY } },
  { credsStore: "empty" },
])("%j has no login", async (config) => {
  expect(await find(config)).toEqual({ kind: "none" });
});

test("the cluster's login comes before the node's own", async () => {
  const found = await find({ auths: { "r.io": ENTRY } }, "r.io", {
    kind: "helper",
    helper: "echo",
  });
  expect(found).toMatchObject({ auth: { username: "helper" } });
});

test.each([
  ["hunter2", "config.json is not valid"],
  [{ credsStore: "garbage" }, "docker-credential-garbage is not valid"],
  [{ credsStore: "failing" }, "exit code 3"],
  [{ credsStore: "absent" }, "not in the PATH"],
  [{ credsStore: "/../x" }, "not the name"],
])("the problem of %j is named without the password", async (config, problem) => {
  const said = JSON.stringify(await find(config));
  expect(said).toContain(problem);
  expect(said).not.toContain("hunter2");
});
