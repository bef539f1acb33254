import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import * as fc from "fast-check";
import { afterAll, expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import type { BuildInputs } from "../../state/services/image.ts";
import { readJob } from "../submit/submission.ts";
import { type Inputs, inputsOf, isUnchanged } from "./inputs.ts";

const folder = mkdtempSync(join(tmpdir(), "orch-inputs-"));
afterAll(() => rmSync(folder, { recursive: true }));

type Entry = string | { readonly text: string; readonly mode: number } | { readonly link: string };
type Files = Readonly<Record<string, Entry>>;

interface Checkout {
  readonly files?: Files;
  readonly build?: object;
  readonly images?: Readonly<Record<string, string>>;
  readonly umask?: number;
  readonly platform?: string;
}

const PROJECT: Files = {
  Dockerfile: "FROM base:1\nCOPY src conf/*.ini /app/",
  ".dockerignore": "**/*.log\nsrc/tmp\n!src/tmp/kept",
  "other/Dockerfile": "FROM scratch\nCOPY . /",
  token: "secret",
};

/** Each call makes a new checkout, with another path and other times. */
async function read({ files, build, images, umask = 0o022, platform }: Checkout): Promise<Inputs> {
  const root = mkdtempSync(join(folder, "checkout-"));
  const services = { web: { build: { context: ".", ...build } }, other: { build: "other" } };
  const compose = JSON.stringify({ name: "j", services, secrets: { token: { file: "token" } } });
  for (const [name, entry] of Object.entries<Entry>({ ...PROJECT, ...files, "c.yaml": compose })) {
    const path = join(root, name);
    mkdirSync(dirname(path), { recursive: true });
    const file = typeof entry === "string" ? { text: entry, mode: 0o666 } : entry;
    if ("link" in file) symlinkSync(file.link, path);
    else {
      writeFileSync(path, file.text);
      chmodSync(path, file.mode & ~umask);
    }
  }
  const choice = { files: [join(root, "c.yaml")], name: null, profiles: [], envFiles: [] };
  const { builds } = await readJob(choice);
  const identify = async (image: string): Promise<string | null> => images?.[image] ?? null;
  const web = present(builds[0], "the build of web");
  return inputsOf(web, [platform ?? "linux/amd64"], { builds, hasBuildx: true, identify });
}

async function known(checkout: Checkout): Promise<BuildInputs> {
  const result = await read(checkout);
  if (result.kind === "unknown") throw new Error(result.reason);
  return result.inputs;
}

const READ = ["src/a", "src/b", "src/deep/er/a", "src/tmp/kept", "src/a.log.txt", "conf/a.ini"];
const UNREAD = ["src/a.log", "src/deep/b.log", "src/tmp/a", "srcs/a", "conf/a.txt", "README"];
/** A folder counts once it is there, so these make all of them. */
const FOLDERS: Files = { "src/deep/er/0": "", "src/tmp/0": "" };

test("two checkouts have one hash exactly if the files that the build reads are equal", async () => {
  const entry = fc.oneof(
    fc.record({ text: fc.constantFrom("", "a", "b"), mode: fc.constantFrom(0o666, 0o777, 0o600) }),
    fc.record({ link: fc.constantFrom("a", "b") }),
  );
  const file = fc.tuple(fc.constantFrom(...READ, ...UNREAD), entry);
  // A link as a source has a test of its own.
  const files = fc.array(file.filter(([path, it]) => path.startsWith("src/") || "text" in it));
  const outcomes = new Set<boolean>();
  const property = fc.property(files, files, async (first, edits) => {
    const a: Files = { ...FOLDERS, ...Object.fromEntries(first) };
    const b: Files = { ...Object.fromEntries([...first, ...edits.slice(0, 2)]), ...FOLDERS };
    const isEqual = READ.every((path) => JSON.stringify(a[path]) === JSON.stringify(b[path]));
    outcomes.add(isEqual);
    const [before, now] = [await known({ files: a }), await known({ files: b, umask: 0o002 })];
    expect(isUnchanged(before, now)).toBe(isEqual);
  });
  await fc.assert(property, { seed: 39, numRuns: 60 });
  expect(outcomes.size).toBe(2);
});

const LINKED = { src: { link: "real" } };
const SECRET = { secrets: ["token"] };
const FOLDER = { additional_contexts: { more: "other" } };
const SERVICE = { additional_contexts: { "base:1": "service:other" } };
const IMAGE = { additional_contexts: { "base:1": "docker-image://real:1" } };

test.each<[string, Checkout, Checkout]>([
  ["the Dockerfile", {}, { files: { Dockerfile: "FROM base:2" } }],
  ["an argument", { build: { args: { A: "1" } } }, { build: { args: { A: "2" } } }],
  ["a label", {}, { build: { labels: { a: "b" } } }],
  ["the platform", {}, { platform: "linux/arm64" }],
  ["a secret", { build: SECRET }, { build: SECRET, files: { token: "other" } }],
  [
    "a linked source",
    { files: { ...LINKED, "real/a": "" } },
    { files: { ...LINKED, "real/b": "" } },
  ],
  ["another context", { build: FOLDER }, { build: FOLDER, files: { "other/a": "" } }],
  ["a service's context", { build: SERVICE }, { build: SERVICE, files: { "other/a": "" } }],
  ["an image as a context", { build: IMAGE }, { build: IMAGE, images: { "real:1": "a" } }],
  ["a base image", { images: { "base:1": "a" } }, { images: { "base:1": "b" } }],
  [
    "a file that the Dockerfile's own list does not ignore",
    { files: { "Dockerfile.dockerignore": "" } },
    { files: { "Dockerfile.dockerignore": "", "src/a.log": "" } },
  ],
  ...[".containerignore", "Dockerfile.containerignore"].flatMap(
    (list): [string, Checkout, Checkout][] => [
      [`Podman's ${list}`, { files: { [list]: "" } }, { files: { [list]: "src" } }],
      [
        `a file that ${list} does not ignore`,
        { files: { [list]: "" } },
        { files: { [list]: "", "src/a.log": "" } },
      ],
    ],
  ),
])("%s is an input, whatever the path of the checkout", async (_, first, second) => {
  const before = await known(first);
  expect(await known(first)).toEqual(before);
  expect(isUnchanged(before, await known(second))).toBe(false);
});

test("a machine that lacks a base image has not changed it", async () => {
  expect(isUnchanged(await known({ images: { "base:1": "a" } }), await known({}))).toBe(true);
});

test.each<Checkout>([
  { build: { context: "https://example.com/app.git" } },
  { build: { additional_contexts: { more: "https://example.com/app.git" } } },
  { build: { no_cache: true } },
  { build: { pull: true } },
  { files: { Dockerfile: "FROM base" } },
  { files: { Dockerfile: "FROM j-other" }, images: { "j-other": "a" } },
  { files: { "other/Dockerfile": "FROM j-web" } },
  { files: { ".dockerignore": "[^a]" } },
])("the inputs of %j are not known", async (checkout) => {
  expect(await read(checkout)).toMatchObject({ kind: "unknown" });
});
