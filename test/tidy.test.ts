import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { expect, test } from "vitest";
import { BREACHES } from "./fixtures/breaches.ts";
import { offences } from "./fixtures/offences.ts";
import { CORE, PORTS, ROOMS, SCHEMAS } from "./rooms.ts";

/**
 * Checks rules for the source tree that no linter knows: which folders may import which, what the
 * core may use, how long a file may be, and that tests wait for conditions. ARCHITECTURE.md gives
 * the reasons.
 */

/** Folders without product code. `test` and `bench` may import anything. */
const NOT_PRODUCT = [
  "bench",
  "bin",
  "dist",
  "docs",
  "examples",
  "node_modules",
  "packaging",
  "test",
];

const CLOCK =
  /\b(Date|performance|set(Timeout|Interval|Immediate)|queueMicrotask|Temporal|process(?=\s*[.[?]))/;
const CHANCE = /\b(crypto|WeakRef|FinalizationRegistry|SharedArrayBuffer|Atomics)\b/;
/** Functions whose result depends on the machine's language or on the version of ICU. */
const LOCALE = /\b(Intl|locale\w*|toLocale\w*|normalize\()/;
const WORLD = /\b(globalThis|fetch|console|require|import\.meta|navigator)\b/;
const PROMISES = /\b(async|await|Promise)\b|\.(then|catch|finally)\(/;
/**
 * These functions are approximations, so two versions of Node.js may return different last digits.
 */
const INEXACT =
  /\bMath\.(?!(abs|ceil|clz32|floor|imul|max|min|round|sign|sqrt|trunc)\b)\w+|[\w)\]]\s*\*\*/;

const MAX_LINES = 500;
/** Words for unfinished work. */
const LEFT_UNDONE = /\b(TODO|FIXME|XXX|placeholder)\b/i;

/** Matches a sleep for a fixed time. Timeouts are allowed. */
const SLEEP =
  /\bawait (delay|sleep|pause|setTimeout)\(|\bawait new Promise[^;]*?setTimeout\(|useFakeTimers/g;
const LOOP = /\b(for|while)\s*(await\s*)?\(|\bdo\s*\{/g;

const root = join(import.meta.dirname, "..");
const files = readdirSync(root, { withFileTypes: true })
  .filter((entry) => entry.isDirectory() && !/^\.|^(dist|node_modules)$/.test(entry.name))
  .flatMap(({ name }) =>
    readdirSync(join(root, name), { recursive: true, encoding: "utf8" })
      .filter((inner) => inner.endsWith(".ts") && !inner.includes("node_modules"))
      .map((inner) => join(name, inner)),
  );
/** All files except this one, which contains the words that it searches for. */
const others = files.filter((file) => file !== "test/tidy.test.ts");
const product = files.filter((file) => !NOT_PRODUCT.includes(folderOf(file)) && !isTest(file));

function folderOf(file: string): string {
  return file.split("/")[0] ?? "";
}

/** Whether a file is a test, or is used only by tests. */
function isTest(file: string): boolean {
  return folderOf(file) === "test" || file.endsWith(".test.ts");
}

function isIn(file: string, rooms: readonly string[]): boolean {
  return rooms.some((room) => file.startsWith(room));
}

function isCore(file: string): boolean {
  return isIn(file, CORE);
}

function roomOf(file: string): string | undefined {
  const rooms = Object.keys(ROOMS).filter((room) => file.startsWith(room));
  return rooms.toSorted((a, b) => b.length - a.length)[0];
}

const STRING_OR_COMMENT = /("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*')|\/\*[\s\S]*?\*\/|\/\/.*$/gm;

/** The code without comments, and without the contents of strings if asked. */
function codeOf(text: string, strings: "with strings" | "without strings"): string {
  return text.replaceAll(STRING_OR_COMMENT, (_, quoted: string | undefined) => {
    if (quoted === undefined) return "";
    return strings === "with strings" ? quoted : '""';
  });
}

interface Import {
  readonly target: string;
  readonly local: boolean;
  readonly typeOnly: boolean;
}

/** All imports and re-exports of a file, including dynamic ones and those for side effects. */
function importsOf(file: string, code: string): Import[] {
  const found: Import[] = [];
  const statement =
    /\b(import|export)\b(\s+type\b)?[^;"'()]*?\bfrom\s*["']([^"']+)["']|\bimport\s*\(?\s*["']([^"']+)["']/g;
  for (const [, , type, from, bare] of code.matchAll(statement)) {
    const path = from ?? bare ?? "";
    const local = path.startsWith(".");
    const target = local ? relative(root, join(root, dirname(file), path)) : path;
    found.push({ target, local, typeOnly: type !== undefined });
  }
  return found;
}

function importProblem(file: string, { target, local, typeOnly }: Import): string | null {
  const room = roomOf(file) ?? "";
  if (local && isTest(target)) return `the product may not import the test code ${target}`;
  const isSchema = file.startsWith(SCHEMAS) && target === "zod";
  if (isCore(file) && !isSchema && (!local || !isCore(target))) {
    return `the core may not import ${target}`;
  }
  const { imports = [], types = [] } = ROOMS[room] ?? {};
  if (!local || roomOf(target) === room || isIn(target, imports)) return null;
  if (isIn(target, types)) return typeOnly ? null : `${room} may import only types from ${target}`;
  return `${room} may not import ${target}`;
}

function coreProblems(file: string, code: string): string[] {
  const rules: readonly (readonly [RegExp, string])[] = [
    [CLOCK, "reads a clock, sets a timer or looks at the process"],
    [CHANCE, "depends on chance or on other threads"],
    [LOCALE, "depends on the machine's language"],
    [WORLD, "uses the network, the console or other globals"],
    [INEXACT, "computes what two machines may round differently"],
    ...(PORTS.includes(file) ? [] : [[PROMISES, "is not synchronous"] as const]),
  ];
  return rules.flatMap(([pattern, what]) => {
    const [match] = pattern.exec(code) ?? [];
    return match === undefined ? [] : [`the core ${what}: ${match}`];
  });
}

/** The violations of the rules in one product file, as sentences. */
function problems(file: string, text: string): string[] {
  const code = codeOf(text, "with strings");
  const found = importsOf(file, code).flatMap((each) => importProblem(file, each) ?? []);
  if (/\bimport\s*\(\s*[^"'\s)]/.test(code)) found.push("an import names its file as a literal");
  if (isCore(file)) found.push(...coreProblems(file, codeOf(text, "without strings")));
  return found;
}

function read(file: string): string {
  return readFileSync(join(root, file), "utf8");
}

test("every file of the product has a room, and every room has files", () => {
  expect(product.filter((file) => roomOf(file) === undefined)).toEqual([]);
  expect(new Set(product.map(roomOf))).toEqual(new Set(Object.keys(ROOMS)));
});

test("every file follows the rules of its room", () => {
  expect(offences(product, (file) => problems(file, read(file)))).toEqual([]);
});

test("what other nodes send is parsed with lib/json.ts, which refuses the key __proto__", () => {
  const receivers = ["node/network/", "node/api/", "node/storage/snapshot-transfer.ts"];
  const careless = product.filter(
    (file) => isIn(file, receivers) && /\bJSON\.parse\b/.test(codeOf(read(file), "with strings")),
  );
  expect(careless).toEqual([]);
});

test("every file has a name in kebab-case", () => {
  const named = files.filter((file) => !/^[a-z0-9-]+(\.[a-z]+)*\.ts$/.test(basename(file)));
  expect(named).toEqual([]);
});

test("no file is too long", () => {
  const long = files
    .map((file) => ({ file, lines: read(file).trimEnd().split("\n").length }))
    .filter(({ lines }) => lines > MAX_LINES);
  expect(long).toEqual([]);
});

test("no file says that it is unfinished", () => {
  expect(others.filter((file) => LEFT_UNDONE.test(read(file)))).toEqual([]);
});

/**
 * Finds fixed sleeps outside loops. Inside a loop a sleep is allowed, because it is the polling
 * interval.
 */
function sleeps(text: string): string[] {
  const code = codeOf(text, "without strings");
  const loops = [...code.matchAll(LOOP)].map(({ index }) => [index, endOfBlock(code, index)]);
  return [...code.matchAll(SLEEP)]
    .filter(({ index }) => !loops.some(([from = 0, to = 0]) => from < index && index < to))
    .map(([call]) => call);
}

/** The end of the first block after `from`. */
function endOfBlock(code: string, from: number): number {
  let depth = 0;
  for (let at = code.indexOf("{", from); at < code.length; at++) {
    if (code[at] === "{") depth += 1;
    if (code[at] === "}") depth -= 1;
    if (depth === 0) return at;
  }
  return code.length;
}

test("tests wait for conditions, never for a fixed time", () => {
  expect(offences(others.filter(isTest), (file) => sleeps(read(file)))).toEqual([]);
});

test("tests declare what they need with `need`, and neither skip themselves nor call apt", () => {
  const tests = others.filter((file) => isTest(file) && !file.startsWith("test/needs/"));
  const own =
    /\.(skipIf|runIf|todo)\b|\b(test|describe)\.skip\b|\(\{\s*skip\b|\bapt-get (update|install)/g;
  expect(offences(tests, (file) => read(file).match(own) ?? [])).toEqual([]);
});

test("violations of the rules of a room are found", () => {
  expect(BREACHES.filter(([file, code]) => problems(file, code).length === 0)).toEqual([]);
});

const ALLOWED: readonly (readonly [file: string, code: string])[] = [
  ["state/schemas/a.ts", 'import { z } from "zod";'],
  [
    "state/a.ts",
    'import { assert } from "../lib/assert.ts";\n// as Date does\nconst a = "process";',
  ],
  ["cli/a.ts", 'import type { JobView } from "../node/core/views/types.ts";'],
  ["cli/commands/a.ts", 'import type { JobView } from "../../node/core/views/types.ts";'],
  [
    "node/storage/disk.ts",
    'import { open } from "node:fs/promises";\nawait file.write(Date.now());',
  ],
  ["node/core/ports/disk.ts", "export interface Disk { close(): Promise<void>; }"],
  [
    "runtime/worker/worker.ts",
    'import type { Engine } from "../engine.ts";\nconst most = Math.max(1, 2);',
  ],
];

test("allowed code is accepted", () => {
  expect(ALLOWED.flatMap(([file, code]) => problems(file, code))).toEqual([]);
});

test("a wait for a fixed time is found, and a pause between two checks is accepted", () => {
  expect(sleeps("await delay(100);")).toEqual(["await delay("]);
  expect(sleeps("for (const x of y) {\n  z(x);\n}\nawait sleep(1);")).toEqual(["await sleep("]);
  expect(sleeps("await new Promise((resolve) => setTimeout(resolve, 5));")).toHaveLength(1);
  expect(sleeps("while (!(await ready())) {\n  await delay(50);\n}")).toEqual([]);
  expect(sleeps("setTimeout(() => socket.destroy(), 50);")).toEqual([]);
});
