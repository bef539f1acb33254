import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { type Folder, lineOf, loadFolder, plainData } from "../../test/fixtures/document.ts";
import { ProblemList } from "../document/problem.ts";
import type { Build } from "./build.ts";
import { takeBuilds } from "./read.ts";

interface Taken {
  readonly builds: readonly Build[];
  readonly data: unknown;
  readonly problems: readonly string[];
}

function take(folder: Folder, variables: Record<string, string> = {}, files?: string[]): Taken {
  const loaded = loadFolder(folder, variables, files);
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const { builds, document } = takeBuilds(present(loaded.project, "a project"), "shop", reading);
  const own = [...reading.problems.list(), ...reading.warnings.list()].map(lineOf);
  return { builds, data: plainData(document), problems: [...loaded.problems, ...own] };
}

function web(keys: string, more: string = ""): Folder {
  return { "compose.yaml": `services:\n  web: {${keys}}\n${more}` };
}

test.each([
  ["build: .", { context: "/shop", image: "shop-web", mayPull: false }],
  ["build: {}", { context: "/shop" }],
  ["build: ~/src, image: a", { context: "/home/u/src", image: "a", mayPull: true }],
  ["build: ., image: a, pull_policy: build", { mayPull: false }],
  ["build: ., image: a, pull_policy: never", { mayPull: false }],
  [
    "build: 'https://example.com/a.git#main:app'",
    { context: "https://example.com/a.git#main:app" },
  ],
  ["build: {context: 'git@example.com:a.git', dockerfile: b}", { flags: ["--file=b"] }],
  ["build: {context: app, dockerfile: ../D}", { context: "/shop/app", flags: ["--file=/shop/D"] }],
  ["build: {dockerfile_inline: FROM a, pull: true}", { inline: "FROM a", pull: true, flags: [] }],
  ["build: {tags: [b], platforms: [linux/arm64]}", { tags: ["b"], platforms: ["linux/arm64"] }],
  [
    "build: {ssh: [default, k=./id]}",
    { flags: ["--ssh=default", "--ssh=k=/shop/id"], buildxKeys: ["ssh"] },
  ],
  ["build: {privileged: false, sbom: false, isolation: default}", { flags: [], buildxKeys: [] }],
])("%s", (keys, expected) => {
  const { builds, problems } = take(web(keys));
  expect(problems).toEqual([]);
  expect(builds).toMatchObject([expected]);
});

test.each([
  ["args: [A=1 2, SET, UNSET, E=]", ["--build-arg=A=1 2", "--build-arg=SET=yes", "--build-arg=E="]],
  ["args: {A: true, B: 3}", ["--build-arg=A=true", "--build-arg=B=3"]],
  ["labels: [a=b], target: t, network: host", ["--label=a=b", "--target=t", "--network=host"]],
  ["cache_from: [c], no_cache: true", ["--cache-from=c", "--no-cache"]],
  ["extra_hosts: {db: 10.0.0.1}, shm_size: 1m", ["--add-host=db:10.0.0.1", "--shm-size=1048576"]],
  ["ulimits: {nofile: 9}", ["--ulimit=nofile=9:9"]],
  [
    "additional_contexts: [a=lib, b=docker-image://c]",
    ["--build-context=a=/shop/lib", "--build-context=b=docker-image://c"],
  ],
  ["cache_to: [t], no_cache_filter: s", ["--cache-to=t", "--no-cache-filter=s"]],
  [
    "entitlements: [network.host], privileged: true",
    ["--allow=network.host", "--allow=security.insecure"],
  ],
  ["provenance: mode=max, sbom: true", ["--provenance=mode=max", "--sbom=true"]],
])("the flags for %s", (keys, flags) => {
  expect(take(web(`build: {${keys}}`), { SET: "yes" })).toMatchObject({
    builds: [{ flags }],
    problems: [],
  });
});

test("the cluster gets neither the arguments nor the secrets of a build", () => {
  const { builds, data } = take(
    web(
      "pull_policy: build, build: {args: [A=1], secrets: [key, {source: token, target: npm}]}",
      "secrets: {key: {file: './a,b'}, token: {environment: TOKEN}}",
    ),
    { TOKEN: "hidden" },
  );
  expect(data).toEqual({
    services: { web: { image: "shop-web", pull_policy: "never" } },
    secrets: {},
  });
  expect(builds[0]?.environment).toEqual({ ORCH_BUILD_SECRET_1: "hidden" });
  expect(builds[0]?.flags).toEqual([
    "--build-arg=A=1",
    '--secret="id=key","src=/shop/a,b"',
    '--secret="id=npm","env=ORCH_BUILD_SECRET_1"',
  ]);
});

test("a later file adds to a build, and keeps its context", () => {
  const folder = {
    ...web("build: app"),
    "b.yaml": "services: {web: {build: {args: [A=1, B=1]}}}",
    "c.yaml": "services: {web: {build: {args: {B: '2'}}}}",
    "d.yaml": "services: {web: {build: !reset null, image: a}}",
  };
  const files = ["compose.yaml", "b.yaml", "c.yaml"];
  expect(take(folder, {}, files).builds).toMatchObject([
    { context: "/shop/app", flags: ["--build-arg=A=1", "--build-arg=B=2"] },
  ]);
  expect(take(folder, {}, [...files, "d.yaml"]).builds).toEqual([]);
});

test("paths and variables belong to the file that is included or extended", () => {
  const { builds } = take({
    ...web(
      "extends: {file: lib/base.yaml, service: b}, build: {target: t}",
      "include: [api/c.yaml]",
    ),
    "lib/base.yaml": "services: {b: {build: src}}",
    "api/c.yaml": "services: {API: {build: {args: [V]}}, off: {build: ., profiles: [x]}}",
    "api/.env": "V=7",
  });
  expect(builds).toMatchObject([
    { image: "shop-web", context: "/shop/lib/src", flags: ["--target=t"] },
    { image: "shop-api", context: "/shop/api", flags: ["--build-arg=V=7"] },
  ]);
});

test.each([
  ["contxt: .", "", 'unknown key "contxt"'],
  ["dockerfile: a, dockerfile_inline: b", "", "also has dockerfile_inline"],
  ["isolation: hyperv", "", 'must not be "hyperv"'],
  ["secrets: [{source: a, mode: 256}]", "secrets: {a: {file: a}}", "mode is ignored"],
  ["additional_contexts: {a: 'service:b'}", "  b: {image: b}", 'no service "b" with a build'],
  [
    "additional_contexts: {a: 'service:b'}",
    "  b: {build: ., profiles: [x]}",
    "profile is not active",
  ],
  [
    "additional_contexts: {a: 'service:b'}",
    "  b: {build: {additional_contexts: [w=service:web]}}",
    "needs its own image",
  ],
])("%s is reported", (keys, more, message) => {
  expect(take(web(`build: {${keys}}`, more)).problems[0]).toContain(message);
});

test.each([
  ["{external: true}", 'the secret "a" has no file or variable'],
  ["{environment: A}", 'the variable A for the secret "a" is not set'],
])("the secret %s stops only the build, and no run that pulls", (secret, missingSecret) => {
  const taken = take(web("image: a, build: {secrets: [a]}", `secrets: {a: ${secret}}`));
  expect(taken).toMatchObject({ builds: [{ missingSecret }], problems: [] });
});
