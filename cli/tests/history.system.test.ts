import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { versionSchema } from "../../contract/jobs/history.ts";
import { ApiServer } from "../../test/fixtures/api-server.ts";
import { orch } from "../../test/fixtures/orch-process.ts";
import { need } from "../../test/needs/need.ts";
import { commitOf, trackedFiles } from "../git.ts";

need("git");

async function cluster() {
  const server = await ApiServer.start();
  onTestFinished(() => server.stop());
  const ORCH_HOST = `unix://${server.api.addresses.socketPath}`;
  const as = async (user: string, ...words: string[]): Promise<string> => {
    const { code, stdout, stderr } = await orch(words, { ORCH_HOST, SUDO_USER: user });
    expect({ code, stderr }).toMatchObject({ code: 0 });
    return stdout;
  };
  const versions = async () =>
    z.array(versionSchema).parse(JSON.parse(await as("", "job", "history", "shop", "--json")));
  return { server, as, versions };
}

function project() {
  const root = mkdtempSync(join(tmpdir(), "orch-history-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const folder = join(root, "deploy");
  mkdirSync(folder);
  const file = join(folder, "compose.yaml");
  const identity = ["-c", "user.name=a", "-c", "user.email=a@example.com"];
  const git = (...words: string[]): string =>
    execFileSync("git", ["-C", root, ...identity, ...words], { encoding: "utf8" }).trim();
  const write = (tag: number): void => writeFileSync(file, `services: {web: {image: "a:${tag}"}}`);
  const commit = (tag: number): string => {
    write(tag);
    git("init", "-q");
    git("add", ".");
    git("commit", "-q", "--allow-empty", "-m", "Change");
    return git("rev-parse", "HEAD");
  };
  return { root, folder, git, write, commit, run: ["run", "-d", "--name", "shop", file] };
}

const stamp = (user: string, of: object) => ({ sender: `${user}@${hostname()}`, commit: of });

test("each version has the commit of its code and its own sender, also after a restore", async () => {
  const { as, versions } = await cluster();
  const { root, write, commit, run } = project();
  const first = { hash: commit(1), isDirty: false };
  await as("ann", ...run);
  const second = { hash: commit(1), isDirty: true };
  await as("bob", ...run);
  write(2);
  await as("zoë", ...run);
  await as("dan", "scale", "shop.web=2", "--no-wait");
  await as("eve", "rollback", "shop", "--to", "1", "--no-wait");
  const last = stamp("eve", first);
  const earlier = [stamp("dan", second), stamp("zoë", second), stamp("ann", first)];
  expect(await versions()).toMatchObject([last, ...earlier]);
  const table = await as("", "job", "history", "shop");
  expect(table).toMatch(new RegExp(`^2 .* ${second.hash.slice(0, 8)}-dirty +zoë@`, "m"));

  const backup = join(root, "backup");
  await as("", "cluster", "backup", backup, "--plain");
  const next = await cluster();
  await next.as("fay", "cluster", "restore", backup);
  expect(await next.versions()).toMatchObject([last]);
});

const ASKERS = Object.entries({ commitOf, trackedFiles });

test.each(ASKERS)("%s starts no git outside a repository", (_name, ask) => {
  const { root, folder } = project();
  const script = `#!/bin/sh\n: >${root}/started\nexit 1\n`;
  writeFileSync(join(root, "git"), script, { mode: 0o755 });
  vi.stubEnv("PATH", root);
  onTestFinished(() => void vi.unstubAllEnvs());
  expect([ask(folder), existsSync(join(root, "started"))]).toEqual([null, false]);
  mkdirSync(join(root, ".git"));
  expect([ask(folder), existsSync(join(root, "started"))]).toEqual([null, true]);
});

test("there is no commit before the first one, and new files count unless git ignores them", () => {
  const { root, folder, git, commit } = project();
  expect(commitOf(folder)).toBeNull();
  git("init", "-q");
  expect(commitOf(folder)).toBeNull();
  writeFileSync(join(root, ".gitignore"), ".env");
  const hash = commit(1);
  writeFileSync(join(root, ".env"), "");
  expect(commitOf(folder)?.commit).toEqual({ hash, isDirty: false });
  writeFileSync(join(root, "new.py"), "");
  expect(commitOf(folder)?.commit).toEqual({ hash, isDirty: true });
});

test("the history tells apart the images that one name has stood for", async () => {
  const { server, as } = await cluster();
  for (const digit of ["1", "2"]) {
    const content = `sha256:${digit.repeat(64)}`;
    const { statusCode, body } = await server.pool.request({
      method: "PUT",
      path: "/v1/jobs/shop",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({
        compose: "services: {web: {image: shop-web}, db: {image: 'db:1'}}",
        images: [{ service: "web", pin: { digest: null, id: content, content } }],
      }),
    });
    expect({ statusCode, text: await body.text() }).toMatchObject({ statusCode: 200 });
  }
  const table = await as("", "job", "history", "shop");
  expect(table.match(/shop-web\S*/g)).toEqual([
    "shop-web@222222222222,db:1",
    "shop-web@111111111111,db:1",
  ]);
});
