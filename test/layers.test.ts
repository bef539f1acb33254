import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { PROGRAMS } from "../runtime/installation.ts";
import { BREACHES } from "./fixtures/breaches.ts";
import { offences } from "./fixtures/offences.ts";
import { codeOf, isIn, PRODUCT, read } from "./fixtures/sources.ts";

/*
 * The rules for imports. ARCHITECTURE.md gives the reasons.
 * 1. A top folder imports only what LAYERS lists for it.
 * 2. The core imports only the core, and uses no clock, chance, promise or I/O.
 * 3. There is no cycle between files or between folders. Imports of types count too.
 * 4. Only the replay rules know the feature levels below 5, and only the state uses these rules.
 */

const BASE = ["lib/", "state/"];
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  lib: [],
  io: ["lib/"],
  consensus: ["lib/"],
  state: ["lib/"],
  scheduler: BASE,
  contract: BASE,
  conditions: [...BASE, "contract/"],
  compose: BASE,
  runtime: [...BASE, "io/"],
  node: [
    ...BASE,
    "io/",
    "consensus/",
    "scheduler/",
    "conditions/",
    "contract/",
    "compose/",
    "runtime/",
  ],
  // The CLI reaches a node over HTTP, and starts the node's own program to run or repair one.
  cli: [...BASE, "io/", "conditions/", "contract/", "compose/", "runtime/"],
  web: ["contract/"],
};

/** The only files of the core that may name promises. They describe the world around it. */
const PORTS = ["runtime/engine.ts", "node/core/ports/"];
const CORE = [
  "lib/",
  "consensus/",
  "state/",
  "scheduler/",
  "conditions/",
  "node/core/",
  "runtime/worker/",
  "runtime/memory/engine.ts",
  "runtime/engine.ts",
  "runtime/owner.ts",
  "runtime/exit-message.ts",
  "runtime/health-check.ts",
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

/** A comparison with a level from 1 to 4, a mark of such a level, or a constant for one. */
const OLD_LEVEL =
  /[lL]evel(?: \?\? \w+\))?\s+(?:[<>]=?|[!=]==)\s+[1-4]\b|\b[1-4]\s+(?:[<>]=?|[!=]==)\s+[\w.#]*[lL]evel\b|\bsince\(\s*[1-4],|\b(?!OLDEST_SHARED_|COMPRESSION_)\w+_LEVEL = [1-4]\b/;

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
    const target = local ? join(dirname(file), path) : path;
    found.push({ target, local, typeOnly: type !== undefined });
  }
  return found;
}

function importProblem(file: string, { target, local, typeOnly }: Import): string | null {
  const [top = ""] = file.split("/");
  if (!local) {
    // A web page can use the contract, so it needs nothing from Node.js. See decision 0030 for zod.
    const hasSchemas = isIn(file, ["state/schemas/", "contract/"]);
    const isAllowed = hasSchemas ? target === "zod" : !isIn(file, CORE);
    return isAllowed ? null : `may not import the package ${target}`;
  }
  if (target.endsWith(".test.ts") || !isIn(target, [`${top}/`, ...(LAYERS[top] ?? [])]))
    return `${top}/ may not import ${target}`;
  if (target === "state/replay-rules.ts" && top !== "state") return "only the state replays";
  // Code from the contract would bring zod and the state's schemas into the page.
  if (top === "web" && !typeOnly && !isIn(target, ["web/"])) return "web/ may import only types";
  const isShape = typeOnly && target.startsWith("contract/");
  const leavesCore = isIn(file, CORE) && !isIn(target, CORE) && !isShape;
  return leavesCore ? `the core may not import ${target}` : null;
}

function coreProblems(file: string, code: string): string[] {
  const rules: readonly (readonly [RegExp, string])[] = [
    [CLOCK, "reads a clock, sets a timer or looks at the process"],
    [CHANCE, "depends on chance or on other threads"],
    [LOCALE, "depends on the machine's language"],
    [WORLD, "uses the network, the console or other globals"],
    [INEXACT, "computes what two machines may round differently"],
    ...(isIn(file, PORTS) ? [] : [[PROMISES, "is not synchronous"] as const]),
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
  const [old] = OLD_LEVEL.exec(code) ?? [];
  if (old !== undefined) found.push(`only state/replay-rules.ts knows old levels: ${old}`);
  if (isIn(file, CORE)) found.push(...coreProblems(file, codeOf(text, "without strings")));
  return found;
}

type Edge = readonly [from: string, to: string];

/** An import as an edge between two entries, files or folders, of the folder that has both ends. */
function betweenSiblings([from, to]: Edge): Edge {
  const [a, b] = [from.split("/"), to.split("/")];
  const depth = a.findIndex((name, i) => name !== b[i]) + 1;
  return [a.slice(0, depth).join("/"), b.slice(0, depth).join("/")];
}

/** Returns some cycles, if there are any. A cycle of files is also one of their folders. */
function cycles(imports: readonly Edge[]): string[] {
  const edges = Map.groupBy(imports.map(betweenSiblings), ([from]) => from);
  const found = new Set<string>();
  const done = new Set<string>();
  const visit = (entry: string, path: readonly string[]): void => {
    if (path.includes(entry)) found.add([...path.slice(path.indexOf(entry)), entry].join(" > "));
    if (path.includes(entry) || done.has(entry)) return;
    for (const [, to] of edges.get(entry) ?? []) visit(to, [...path, entry]);
    done.add(entry);
  };
  for (const entry of edges.keys()) visit(entry, []);
  return [...found];
}

test("every file follows the rules of its layer", () => {
  expect(offences(PRODUCT, (file) => problems(file, read(file)))).toEqual([]);
});

test("no files or folders import each other", () => {
  const imports = PRODUCT.flatMap((file) =>
    importsOf(file, codeOf(read(file), "with strings"))
      .filter(({ local }) => local)
      .map(({ target }): Edge => [file, target]),
  );
  expect(cycles(imports)).toEqual([]);
});

test("no folder has more than 35 loose source files", () => {
  const folders = [...Map.groupBy(PRODUCT, (file) => dirname(file))];
  expect(folders.filter(([, files]) => files.length > 35).map(([name]) => name)).toEqual([]);
});

function foldersOf(layer: string): ReadonlySet<string> {
  const inside = PRODUCT.filter((file) => file.startsWith(layer));
  return new Set(inside.flatMap((file) => /^[^/]+\//.exec(file.slice(layer.length))?.[0] ?? []));
}

test.each(["state/schemas/", "state/apply/", "node/core/views/"])(
  "%s names its folders as state/ does",
  (layer) => {
    expect(foldersOf(layer)).toContain("jobs/");
    expect([...foldersOf(layer).difference(foldersOf("state/"))]).toEqual([]);
  },
);

/** The files and packages that a file loads at once. */
function loadedBy(file: string, found = new Set<string>()): ReadonlySet<string> {
  if (found.has(file)) return found;
  found.add(file);
  const code = file.endsWith(".ts") ? codeOf(read(file), "with strings") : "";
  for (const { target, typeOnly } of importsOf(file, code.replaceAll(/\bimport\s*\(/g, "(")))
    if (!typeOnly) loadedBy(target, found);
  return found;
}

test("the agent, the relay and the everyday commands do not load zod, which is slow and large", () => {
  const needsSchemas = /\/(backup|job-export|restore)\.ts$/;
  const light = [
    PROGRAMS.cli,
    PROGRAMS.agent,
    PROGRAMS.relay,
    "cli/program/program.ts",
    ...PRODUCT.filter((file) => file.startsWith("cli/commands/") && !needsSchemas.test(file)),
  ];
  expect(light.filter((file) => loadedBy(file).has("zod"))).toEqual([]);
  expect(loadedBy(PROGRAMS.node)).toContain("zod");
});

test("no command loads the library for live lines before it draws one, because that is slow", () => {
  const commands = PRODUCT.filter((file) => file.startsWith("cli/commands/"));
  expect(commands.filter((file) => loadedBy(file).has("log-update"))).toEqual([]);
});

test("violations of the rules are found", () => {
  expect(BREACHES.filter(([file, code]) => problems(file, code).length === 0)).toEqual([]);
  const [there, back]: [Edge, Edge] = [
    ["node/a/x.ts", "node/b/x.ts"],
    ["node/b/y.ts", "node/a/y.ts"],
  ];
  expect([cycles([there]), cycles([there, back])]).toEqual([[], ["node/a > node/b > node/a"]]);
});

const ALLOWED: readonly (readonly [file: string, code: string])[] = [
  ["state/schemas/a.ts", 'import { z } from "zod";'],
  ["state/a.ts", 'import { predates } from "./replay-rules.ts";\nconst a = featureLevel >= 5;'],
  [
    "state/a.ts",
    'import { assert } from "../lib/assert.ts";\n// as Date does\nconst a = "process";',
  ],
  ["node/core/a.ts", 'import type { JobView } from "../../contract/jobs.ts";'],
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
