import { expect, test } from "vitest";
import { unpackFolder } from "../../lib/bytes/packed-folder.ts";
import type { JobContent, ServiceFile } from "../../state/spec.ts";
import { parseDocument } from "../job/parse.ts";
import { NO_FILES } from "./files.ts";
import { loadDocument } from "./load.ts";
import { ProblemList } from "./problem.ts";
import { type Tree, valueAt } from "./tree.ts";
import { type FoundPath, withTravellingFiles } from "./travelling-files.ts";

const owned = { uid: 5, gid: 6, mode: 0o644 };
const text = (content: string): Uint8Array => new TextEncoder().encode(content);
const MACHINE: Readonly<Record<string, FoundPath>> = {
  "/home/shop/nginx.conf": { ...owned, kind: "file", bytes: text("listen 80;") },
  "/home/shop/big": { ...owned, kind: "file", bytes: new Uint8Array(1_000_001) },
  "/home/shop/tls.key": { ...owned, mode: 0o600, kind: "file", bytes: text("private") },
  "/home/shop/large.key": {
    ...owned,
    mode: 0o640,
    kind: "file",
    bytes: new Uint8Array(500_001),
  },
  "/home/shop/certs": {
    ...owned,
    kind: "folder",
    files: [
      { path: "a.crt", mode: 0o644, data: "MQ==" },
      { path: "a.key", mode: 0o640, data: "Mg==" },
    ],
  },
  "/home/shop/conf.d": {
    ...owned,
    kind: "folder",
    files: [
      { path: "b/two", mode: 0o604, data: "Mg==" },
      { path: "a", mode: 0o755, data: "MQ==" },
    ],
  },
};

interface Loaded {
  readonly files: readonly ServiceFile[];
  readonly contents: readonly JobContent[];
}

function travelled(volumes: string, rest = ""): Tree {
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const file = `services:\n  web:\n    image: a\n    volumes: ${volumes}\n${rest}`;
  const main = [{ name: "compose.yaml", path: "/home/shop/compose.yaml", text: file }];
  const document = loadDocument(
    { main, folder: "/home/shop", defaultName: "shop", files: NO_FILES, variables: {} },
    reading,
  );
  if (document === null) throw new Error(JSON.stringify(reading.problems.list()));
  return withTravellingFiles(document, (path) => MACHINE[path] ?? { kind: "other" });
}

function load(volumes: string, rest = ""): Loaded {
  const document = travelled(volumes, rest);
  const outcome = parseDocument(document, { file: "compose.yaml", defaultName: "shop" });
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  const [service] = outcome.spec.services;
  expect(service?.volumes).toEqual([]);
  return { files: service?.files ?? [], contents: outcome.contents };
}

test("a small relative file that is mounted read-only travels with its owner and mode", () => {
  const { files, contents } = load("[./nginx.conf:/etc/nginx/nginx.conf:ro]");
  expect(files).toMatchObject([
    {
      kind: "config",
      external: false,
      name: "nginx.conf",
      target: "/etc/nginx/nginx.conf",
      ...owned,
    },
  ]);
  expect(contents).toEqual([
    { kind: "config", name: "nginx.conf", data: Buffer.from("listen 80;").toString("base64url") },
  ]);
});

test("a folder travels as a whole", () => {
  const { files, contents } = load("[./conf.d:/etc/nginx/conf.d:ro]");
  expect(files).toMatchObject([{ isFolder: true, target: "/etc/nginx/conf.d" }]);
  const packed = Buffer.from(contents[0]?.data ?? "", "base64url").toString();
  expect(unpackFolder(packed)?.map(({ path }) => path)).toEqual(["a", "b/two"]);
});

test("what not everybody may read travels as a secret", () => {
  const { files, contents } = load("[./tls.key:/k:ro, ./certs:/certs:ro, ./nginx.conf:/n:ro]");
  expect(files).toMatchObject([
    { kind: "config", name: "nginx.conf", target: "/n" },
    { kind: "secret", name: "tls.key", target: "/k", mode: 0o600 },
    { kind: "secret", name: "certs", target: "/certs", isFolder: true },
  ]);
  expect(contents.map(({ kind, name }) => `${kind} ${name}`)).toEqual([
    "config nginx.conf",
    "secret tls.key",
    "secret certs",
  ]);
});

test("everything else stays a mount", () => {
  const mounts = [
    "./nginx.conf:/writable",
    "/home/shop/nginx.conf:/absolute:ro",
    "./big:/big:ro",
    "./large.key:/large.key:ro",
    "./missing:/missing:ro",
  ];
  const document = travelled(JSON.stringify(mounts));
  const web = valueAt(valueAt(document, "services") ?? document, "web");
  expect(web).toMatchObject({ kind: "map" });
  expect(web === null ? web : valueAt(web, "volumes")).toMatchObject({ items: { length: 5 } });
  expect(web === null ? web : valueAt(web, "configs")).toBe(null);
  expect(valueAt(document, "configs")).toBe(null);
});

test("a travelling file never takes the name of a declared config", () => {
  const mounts = "[./nginx.conf:/one:ro, ./nginx.conf:/two:ro]";
  const rest = "    configs: [nginx.conf]\nconfigs: {nginx.conf: {content: x}}\n";
  const { files, contents } = load(mounts, rest);
  expect(files.map(({ name, target }) => `${name} ${target}`)).toEqual([
    "nginx.conf /nginx.conf",
    "nginx.conf_2 /one",
    "nginx.conf_2 /two",
  ]);
  expect(contents.map(({ name }) => name)).toEqual(["nginx.conf", "nginx.conf_2"]);
});

test.each([
  ["./conf.d", 0],
  ["./conf.d/b", 0],
  [".", 0],
  ["./conf", 1],
])("if another service writes to %s, %i copies of ./conf.d travel", (written, copies) => {
  const document = travelled("[./conf.d:/c:ro]", `  other: {image: a, volumes: ["${written}:/w"]}`);
  const outcome = parseDocument(document, { file: "compose.yaml", defaultName: "shop" });
  expect(outcome).toHaveProperty("contents.length", copies);
});
