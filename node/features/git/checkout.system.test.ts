import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { checkOut } from "./checkout.ts";
import { listBranches } from "./listing.ts";

/* Real git, behind a host that wants a token. */

const root = mkdtempSync(join(tmpdir(), "orch-checkout-"));
const folder = join(root, "checkout");
const { signal } = new AbortController();
const TOKEN = "hu'sh $(id)";
let origin = "";

async function serve(request: IncomingMessage, response: ServerResponse) {
  const wanted = `Basic ${Buffer.from(`ann:${TOKEN}`).toString("base64")}`;
  if (request.headers.authorization !== wanted)
    return void response.writeHead(401, { "www-authenticate": "Basic" }).end();
  const [PATH_INFO, QUERY_STRING = ""] = (request.url ?? "").split("?");
  const { "content-type": CONTENT_TYPE, "git-protocol": protocol = "" } = request.headers;
  const cgi = { PATH_INFO, QUERY_STRING, CONTENT_TYPE, REQUEST_METHOD: request.method };
  const env = {
    ...cgi,
    GIT_PROJECT_ROOT: root,
    GIT_HTTP_EXPORT_ALL: "1",
    GIT_PROTOCOL: String(protocol),
  };
  const child = spawn("git", ["http-backend"], { env: { ...process.env, ...env } });
  request.pipe(child.stdin);
  const answer = await text(child.stdout.setEncoding("latin1"));
  const at = answer.indexOf("\r\n\r\n");
  const type = /Content-Type: (.*)/.exec(answer.slice(0, at))?.[1] ?? "text/plain";
  response.writeHead(200, { "content-type": type }).end(answer.slice(at + 4), "latin1");
}

const host = createServer((request, response) => void serve(request, response));

function inRepository(name: string, script: string): string {
  const who = "-c user.name=Ann -c user.email=ann@example.com";
  const start = `git init -qb main ${name} 2>/dev/null; cd ${name}
    commit() { git add -A; git ${who} commit -qm "$@"; git rev-parse HEAD; }`;
  return execFileSync("sh", ["-ec", `${start}\n${script}`], { cwd: root, encoding: "utf8" }).trim();
}

function access(name: string, token = TOKEN) {
  return {
    url: `${origin}/${name}/.git`,
    hostKeys: "",
    key: null,
    login: { origin, user: "ann", token },
  };
}

function fetchMain(name: string, commit: string) {
  return checkOut(folder, { branch: "main", commit }, access(name), signal);
}

beforeAll(async () => {
  await once(host.listen(0, "127.0.0.1"), "listening");
  origin = `http://127.0.0.1:${Object(host.address()).port}`;
});

afterAll(() => {
  host.close();
  rmSync(root, { recursive: true });
});

test("a checkout has its commit and nothing else, also after a force push or a killed git", async () => {
  const first = inRepository("shop", "echo 1 >old; commit '<b>$(id)</b>'");
  const mask = process.umask(0o077);
  const facts = await fetchMain("shop", first).finally(() => process.umask(mask));
  expect(facts).toEqual({ subject: "<b>$(id)</b>", author: "Ann" });
  expect(statSync(join(folder, "old")).mode & 0o777).toBe(0o644);
  expect(readFileSync(join(folder, ".git/config"), "utf8")).not.toContain("hu'sh");
  writeFileSync(join(folder, "left"), "");
  const forced = inRepository("shop", "rm old; echo 2 >new; commit again --amend");
  await expect(fetchMain("shop", first)).rejects.toThrow("has moved on");
  await fetchMain("shop", forced);
  expect(["old", "left", "new"].filter((name) => existsSync(join(folder, name)))).toEqual(["new"]);
  rmSync(join(folder, ".git/orch-whole"));
  writeFileSync(join(folder, ".git/index.lock"), "");
  expect(await fetchMain("shop", forced)).toMatchObject({ subject: "again" });
});

function withSubmodule(url: string): string {
  const commit = inRepository("theme", "date +%N >style; commit theme");
  const link = `printf '[submodule "t"]\\npath = t\\nurl = ${url}\\n' >.gitmodules; mkdir -p t
    git update-index --add --cacheinfo 160000,${commit},t`;
  return inRepository("site", `${link}; commit site`);
}

test("a submodule comes with the same token, but never from the builder's disk", async () => {
  await fetchMain("site", withSubmodule("../../theme/.git"));
  expect(existsSync(join(folder, "t/style"))).toBe(true);
  await expect(fetchMain("site", withSubmodule(`${root}/theme`))).rejects.toThrow("submodule");
});

test("files of Git LFS are never deployed as their pointers", async () => {
  const commit = inRepository(
    "large",
    "echo '*.bin filter=lfs' >.gitattributes; echo x >a.bin; commit a",
  );
  const env = { PATH: "/usr/bin" };
  const hasLfs = spawn("git", ["lfs", "version"], { env });
  const [code] = await once(hasLfs, "close");
  const outcome = await fetchMain("large", commit).then(() => "fetched", String);
  expect(outcome).toMatch(code === 0 ? /fetched/ : /uses Git LFS/);
});

test("a listing has the branches that matter, and a wrong token is named", async () => {
  inRepository("many", "echo >a; commit a; for b in pr/1 'pr/$(id)' other; do git branch $b; done");
  const previews = { pattern: "pr/*" };
  const repository = Object({ followed: null, branch: null, previews });
  const { followed, heads } = await listBranches(repository, access("many"), signal);
  expect([followed, ...heads.map(({ branch }) => branch)]).toEqual([
    "main",
    "main",
    "pr/$(id)",
    "pr/1",
  ]);
  await expect(listBranches(repository, access("many", "old"), signal)).rejects.toThrow(
    "Authentication failed",
  );
});
