import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, expect, test, vi } from "vitest";
import { ContextUpload } from "../build/remote.ts";
import { readSubmission } from "../submit/submission.ts";
import { confinedFiles, isInside, requireConfined } from "./confinement.ts";

/* A checkout, and beside it the files of its builder. */

const builder = mkdtempSync(join(tmpdir(), "orch-confinement-"));
const [root, outside] = [join(builder, "repo"), join(builder, "repo-private")];
for (const folder of [
  outside,
  `${root}/app/cache`,
  `${root}/linked`,
  `${root}/ignoring`,
  `${root}/lower`,
])
  mkdirSync(folder, { recursive: true });
const FILES = {
  "repo-private/key": "KEY=private",
  "repo-private/Dockerfile": "FROM scratch",
  "repo-private/compose.yaml": "services: {x: {image: private}}",
  "repo/own.env": "KEY=own",
  "repo/app/Dockerfile": "FROM scratch",
  "repo/lower/dockerfile": "# syntax=acme/own",
  "repo/app/main.js": "",
  "repo/app/cache/big": "",
  "repo/app/.dockerignore": "cache\nDockerfile\n.dockerignore",
};
for (const [path, text] of Object.entries(FILES)) writeFileSync(join(builder, path), text);
symlinkSync(outside, `${root}/door`);
symlinkSync(`${outside}/key`, `${root}/key`);
symlinkSync(`${outside}/none`, `${root}/broken`);
symlinkSync(`${outside}/key`, `${root}/linked/Dockerfile`);
symlinkSync(`${outside}/key`, `${root}/ignoring/.dockerignore`);
symlinkSync("own.env", `${root}/inner`);
symlinkSync("/etc/nginx", `${root}/app/for-the-image`);
afterAll(() => rmSync(builder, { recursive: true }));
afterEach(() => void vi.unstubAllEnvs());

async function read(web: object, top: object = {}) {
  vi.stubEnv("XDG_STATE_HOME", builder);
  const file = join(root, "compose.yaml");
  writeFileSync(file, JSON.stringify({ services: { web: { image: "web", ...web } }, ...top }));
  const checkout = {
    files: confinedFiles(root),
    isInside: (path: string) => isInside(root, path),
    variables: { ORCH_BRANCH: "main" },
  };
  const job = await readSubmission({
    files: [file],
    name: "shop",
    profiles: [],
    envFiles: [],
    checkout,
  });
  for (const build of job.builds) requireConfined(build, root, false);
  return job;
}

const WAYS_OUT = [`${outside}/key`, "../repo-private/key", "./key", "./door/key", "./broken"];
const READERS: Readonly<Record<string, (path: string) => Parameters<typeof read>>> = {
  env_file: (path) => [{ env_file: [{ path, required: false }] }],
  label_file: (path) => [{ label_file: path }],
  extends: (file) => [{ extends: { file, service: "x" } }],
  include: (path) => [{}, { include: [path] }],
  config: (file) => [{ configs: ["c"] }, { configs: { c: { file } } }],
  secret: (file) => [{ secrets: ["s"] }, { secrets: { s: { file } } }],
  seccomp: (path) => [{ security_opt: [`seccomp=${path}`] }],
  context: (context) => [{ build: { context } }],
  dockerfile: (dockerfile) => [{ build: { context: ".", dockerfile } }],
  "further context": (path) => [{ build: { context: "app", additional_contexts: { c: path } } }],
  "build secret": (file) => [
    { build: { context: "app", secrets: ["s"] } },
    { secrets: { s: { file } } },
  ],
};

test.each(Object.entries(READERS))("%s reads nothing outside the repository", async (_, reader) => {
  for (const path of WAYS_OUT)
    await expect(read(...reader(path))).rejects.toThrow("outside the repository");
});

test.each(["../repo-private", "./door", "./key", "./door/new", "~/.ssh"])(
  "the mount of %s is refused",
  async (path) => {
    for (const mode of ["ro", "rw"])
      await expect(read({ volumes: [`${path}:/in:${mode}`] })).rejects.toThrow("outside the");
  },
);

test.each([
  { context: "linked" },
  { context: "ignoring" },
  { context: "git@host:other.git" },
  { context: "https://host/other.git" },
  { context: "app", additional_contexts: { c: "oci-layout:///var/lib" } },
  { context: "app", ssh: ["default"] },
  { context: "app", dockerfile_inline: "# syntax=acme/own\nFROM scratch" },
  { context: "app", dockerfile_inline: '{"syntax": "acme/own"}' },
  { context: "app", dockerfile_inline: "#\u0085syntax=acme/own\nFROM scratch" },
  { context: "lower" },
  { context: "app", args: { BUILDKIT_SYNTAX: "docker/dockerfile:1.0-experimental" } },
  { context: "app", args: { BUILDKIT_SYNTAX: `docker/dockerfile:1@sha256:${"0".repeat(64)}` } },
  { context: "app", args: { BUILDKIT_SYNTAX: "acme/own" } },
  { context: "app", additional_contexts: { "docker/dockerfile:1": "docker-image://acme/own" } },
  { context: "app", network: "host" },
  { context: "app", privileged: true },
  { context: "app", cache_from: ["type=local,src=/var/lib"] },
  { context: "app", cache_to: ["type=local,dest=/etc"] },
])("the build %j is refused", async (build) => {
  await expect(read({ build })).rejects.toThrow("Cannot build web on a node");
});

test.each([
  "# syntax=docker/dockerfile:1\n\n# syntax=acme/old\nFROM scratch",
  'FROM scratch\nCOPY <<E /a\n// syntax = "proto2";\nE',
  "# syntax=docker/dockerfile:1.10.0-labs\nFROM scratch",
  "#!/bin/build ${USER}\nFROM scratch",
])("the Dockerfile %j needs no grant", async (text) => {
  const build = { context: "app", dockerfile_inline: text.replaceAll("$", "$$$$") };
  expect((await read({ build })).builds).toHaveLength(1);
});

test.each(["--build-arg=HOME", "--secret=id=HOME", "--output=/etc", "--tag=postgres"])(
  "a client's own flag %s is refused",
  async (flag) => {
    const { builds } = await read({ build: "app" });
    const build = builds.map((each) => Object.assign({}, each, { flags: [flag] }));
    expect(() => build.map((each) => requireConfined(each, root, true))).toThrow("Cannot build");
  },
);

test("a file gets the repository's own files and variables, and none of the node", async () => {
  vi.stubEnv("NODE_SECRET", "private");
  const environment = { A: "${NODE_SECRET:-none}", NODE_SECRET: null, B: "on-${ORCH_BRANCH}" };
  const build = { context: "app", args: ["NODE_SECRET"], cache_from: ["acme/web:cache"] };
  const job = await read({ environment, build, env_file: "inner", volumes: ["./new:/data"] });
  const sent = JSON.stringify([job.content, job.builds]);
  for (const part of ['"none"', '"on-main"', '"own"']) expect(sent).toContain(part);
  expect(sent).not.toContain("private");
});

test("a context travels without what it ignores, but with its Dockerfile and its rules", async () => {
  const upload = new ContextUpload();
  const { builds } = await read({ build: "app" });
  const sent = [...builds, ...builds].map((build) => upload.add(build));
  expect(sent).toMatchObject([0, 1].map(() => ({ context: "1", flags: ["--file=0/file"] })));
  const paths = upload.entries.map(({ path }) => path);
  expect(paths).toEqual([
    "",
    "0",
    "0/file",
    "1",
    "1/for-the-image",
    "1/main.js",
    "1/.dockerignore",
  ]);
});
