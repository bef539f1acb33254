import { readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { expect, test } from "vitest";
import { BREACHES } from "./fixtures/breaches.ts";

/**
 * Checks rules for the source tree that no linter knows: which folders may import which, what the
 * core may use, how long a file may be, and that tests wait for conditions. ARCHITECTURE.md gives
 * the reasons.
 */

interface Room {
  readonly imports: readonly string[];
  /** From these files and folders, only types may be imported. */
  readonly types?: readonly string[];
}

/**
 * The only folder of the core whose files may import a package. This package is zod: see decision
 * 0030.
 */
const SCHEMAS = "state/schemas/";
const INSTALLATION = "runtime/installation.ts";
const VIEWS = [
  "node/core/views/types.ts",
  "node/core/views/history-types.ts",
  "node/core/views/maintenance-types.ts",
  "node/core/views/overlay-types.ts",
  "node/core/views/rollout-types.ts",
  "node/core/views/why-types.ts",
  "node/core/views/schedule-types.ts",
];
const ENGINE = [
  "runtime/engine.ts",
  "runtime/owner.ts",
  "runtime/exit-message.ts",
  "runtime/health-check.ts",
];

/**
 * The core. These files import only each other, and never use a clock, the network or the disk.
 * Otherwise a simulator run could not be repeated, and two nodes could get different results from
 * the same log.
 */
const CORE = [
  "lib/",
  "consensus/",
  "state/",
  "scheduler/",
  "runtime/worker/",
  "runtime/memory/engine.ts",
  ...ENGINE,
  "node/core/",
];
/**
 * The only files of the core that may use promises. Their types describe the disk, the network and
 * the engine, which are asynchronous.
 */
const PORTS = ["runtime/engine.ts", "node/core/ports/disk.ts", "node/core/ports/network.ts"];

/**
 * The allowed imports of each room, besides its own files. A room is a folder or a file. A path
 * belongs to the room with the longest matching entry. A new folder must be added here.
 */
const ROOMS: Readonly<Record<string, Room>> = {
  "lib/": { imports: [] },
  "consensus/": { imports: ["lib/"] },
  "consensus/autopilot/": {
    imports: ["lib/", "consensus/membership.ts"],
    types: ["consensus/message.ts"],
  },
  "state/": { imports: ["lib/"] },
  "scheduler/": { imports: ["lib/", "state/"] },
  "runtime/": { imports: ["lib/", "state/", "runtime/"] },
  "runtime/channel/": { imports: ["lib/"] },
  "runtime/docker/": { imports: ["lib/", "state/", "runtime/channel/", ...ENGINE] },
  "runtime/lease-watchdog/": {
    imports: [
      "lib/",
      "state/",
      "runtime/clock.ts",
      "runtime/docker/",
      "runtime/process/",
      INSTALLATION,
    ],
    types: ["runtime/worker/", "runtime/owner.ts"],
  },
  "runtime/memory/": { imports: ["lib/", "state/", ...ENGINE] },
  "runtime/process/": {
    imports: ["lib/", "state/", "runtime/file-store.ts", "runtime/channel/", ...ENGINE],
  },
  "runtime/worker/": { imports: ["lib/", "state/", ...ENGINE] },
  "compose/document/": { imports: ["lib/", "state/names.ts"] },
  "compose/job/": {
    imports: [
      "state/constraint.ts",
      "lib/",
      "compose/document/",
      "state/devices.ts",
      "state/names.ts",
      "state/sidecar.ts",
      "state/swarm/socket.ts",
      SCHEMAS,
    ],
    types: ["state/spec.ts"],
  },
  "compose/export/": {
    imports: ["compose/document/", "compose/job/options.ts", "state/swarm/socket.ts"],
    types: ["state/spec.ts"],
  },
  "node/core/": { imports: CORE },
  "node/storage/": {
    imports: ["lib/", "consensus/", "state/", "node/core/ports/disk.ts"],
    types: ["node/core/ports/network.ts", "runtime/worker/checkpoint.ts"],
  },
  "node/network/": {
    imports: ["lib/", "consensus/wire.ts", "state/", "node/core/sections.ts"],
    types: ["node/core/", "runtime/engine.ts", "runtime/worker/checkpoint.ts"],
  },
  "node/api/": {
    imports: ["lib/", "state/", "compose/", "node/machine/boot-id.ts", "node/secrets/sealing.ts"],
    types: ["node/core/request.ts", ...VIEWS, "runtime/engine.ts"],
  },
  "node/api/cluster-backend.ts": {
    imports: [
      "lib/",
      "state/",
      "node/api/",
      "node/core/",
      "node/images/",
      "node/inspection/",
      "node/network/",
      "node/secrets/",
      "node/storage/",
      "node/streams/",
    ],
    types: ["node/event-loop.ts", "runtime/"],
  },
  "node/api/docker/server/": {
    imports: ["lib/", "state/", "node/api/", "node/network/", "runtime/docker/"],
    types: ["node/", "runtime/"],
  },
  "node/api/docker/system/": { imports: ["lib/", "state/", "node/api/", "node/network/"] },
  "node/api/docker/endpoints.ts": { imports: ["node/api/docker/"] },
  "node/streams/": {
    imports: ["lib/", "state/", "node/api/"],
    types: ["node/core/", "node/event-loop.ts", "runtime/"],
  },
  "node/api/docker/": {
    imports: ["lib/", "state/", "compose/", "node/api/", "node/core/views/", "scheduler/slots.ts"],
    types: ["node/core/request.ts", "runtime/engine.ts"],
  },
  "node/overlay/": {
    imports: [
      "lib/",
      "state/",
      "node/storage/files.ts",
      "node/repeated.ts",
      "runtime/docker/bridges.ts",
      INSTALLATION,
    ],
    types: ["node/core/", "runtime/", "node/settings.ts"],
  },
  "node/api/docker/services/": {
    imports: ["lib/", "state/", "node/api/", "node/core/views/", "scheduler/slots.ts"],
    types: ["node/core/request.ts", "runtime/engine.ts"],
  },
  "node/inspection/": {
    imports: ["lib/", "state/", "node/api/", "node/overlay/", "node/core/views/check-step.ts"],
    types: ["node/core/", "node/event-loop.ts", "node/streams/"],
  },
  "node/socket-relay/": {
    imports: ["lib/", "state/", "node/api/socket.ts", "runtime/docker/address.ts", INSTALLATION],
    types: ["node/event-loop.ts", "runtime/"],
  },
  "node/images/": {
    imports: ["lib/", "state/"],
    types: ["node/api/backend.ts", "node/core/", "node/secrets/", "runtime/"],
  },
  "node/secrets/": {
    imports: ["lib/", "state/", "node/storage/"],
    types: ["node/core/"],
  },
  "node/machine/": {
    imports: ["lib/", "state/", INSTALLATION],
    types: ["node/settings.ts", "runtime/engine.ts"],
  },
  "node/recovery/": {
    imports: [
      "lib/",
      "state/",
      "runtime/clock.ts",
      "node/core/",
      "node/machine/",
      "node/network/",
      "node/secrets/",
      "node/storage/",
    ],
  },
  "node/repeated.ts": { imports: [] },
  "node/container-lists.ts": { imports: ["node/repeated.ts"], types: ["runtime/", "node/core/"] },
  "node/engine-steps.ts": {
    imports: ["lib/"],
    types: ["runtime/", "state/ids.ts", "node/overlay/", "node/socket-relay/"],
  },
  "node/event-loop.ts": {
    imports: [
      "node/engine-steps.ts",
      "node/container-lists.ts",
      "lib/",
      "consensus/",
      "state/",
      "runtime/clock.ts",
      "node/core/",
      "node/network/",
      "node/storage/",
    ],
    types: ["runtime/", "node/secrets/", "node/overlay/", "node/socket-relay/"],
  },
  "node/volume-follower.ts": { imports: ["runtime/", "state/"], types: ["node/event-loop.ts"] },
  "node/disk-follower.ts": {
    imports: ["state/", "node/machine/"],
    types: ["runtime/", "node/event-loop.ts", "node/settings.ts"],
  },
  "node/docker-follower.ts": {
    imports: ["lib/", "runtime/", "node/volume-follower.ts"],
    types: ["state/node-record.ts", "node/event-loop.ts", "node/overlay/"],
  },
  "node/device-settings.ts": { imports: ["lib/", "state/"] },
  "node/docker-settings.ts": { imports: [] },
  "node/settings.ts": {
    imports: [
      "lib/",
      "state/",
      "node/core/timing.ts",
      "node/device-settings.ts",
      "node/docker-settings.ts",
    ],
  },
  "node/main.ts": {
    imports: [
      "lib/",
      "state/",
      "node/start.ts",
      "node/stop.ts",
      "node/rejoin.ts",
      "node/settings.ts",
      "node/machine/",
      "node/network/",
      "node/recovery/",
      "node/storage/data-dir.ts",
    ],
  },
  "node/stop.ts": { imports: ["lib/", "node/storage/data-dir.ts"] },
  "node/rejoin.ts": { imports: ["lib/", "runtime/", "node/"] },
  "node/start.ts": {
    imports: ["compose/job/calendar.ts", "lib/", "consensus/", "state/", "runtime/", "node/"],
  },
  "cli/import/": {
    imports: [
      "lib/",
      "state/",
      "cli/",
      "compose/export/",
      "node/api/docker/spec/",
      "node/machine/prompt.ts",
    ],
    types: [...VIEWS, "node/api/docker/containers/running.ts"],
  },
  // The CLI gets everything else over HTTP. Both programs ask for tokens in the same way.
  "cli/": {
    imports: [
      "cli/import/swarm.ts",
      INSTALLATION,
      "lib/",
      "state/",
      "compose/document/",
      "compose/export/",
      "node/machine/boot-id.ts",
      "node/machine/prompt.ts",
    ],
    types: VIEWS,
  },
};
/** Folders without product code. `test` and `bench` may import anything. */
const NOT_PRODUCT = ["bench", "bin", "dist", "docs", "examples", "node_modules", "test"];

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

test.each(product)("%s follows the rules of its folder", (file) => {
  expect(problems(file, read(file))).toEqual([]);
});

test("what other nodes send is parsed with lib/json.ts, which refuses the key __proto__", () => {
  const receivers = ["node/network/", "node/api/", "node/storage/snapshot-transfer.ts"];
  const careless = product.filter(
    (file) => isIn(file, receivers) && /\bJSON\.parse\b/.test(codeOf(read(file), "with strings")),
  );
  expect(careless).toEqual([]);
});

test("every file has a name in kebab-case, and is not too long", () => {
  const named = files.filter((file) => !/^[a-z0-9-]+(\.[a-z]+)*\.ts$/.test(basename(file)));
  expect(named).toEqual([]);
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
  const sleeping = others.filter(isTest).flatMap((file) => {
    const found = sleeps(read(file));
    return found.length === 0 ? [] : [`${file}: ${found.join(", ")}`];
  });
  expect(sleeping).toEqual([]);
});

test.each(BREACHES)("a violation in %s is found: %s", (file, code) => {
  expect(problems(file, code)).not.toEqual([]);
});

test.each([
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
])("allowed code in %s is accepted", (file, code) => {
  expect(problems(file, code)).toEqual([]);
});

test("a wait for a fixed time is found, and a pause between two checks is accepted", () => {
  expect(sleeps("await delay(100);")).toEqual(["await delay("]);
  expect(sleeps("for (const x of y) {\n  z(x);\n}\nawait sleep(1);")).toEqual(["await sleep("]);
  expect(sleeps("await new Promise((resolve) => setTimeout(resolve, 5));")).toHaveLength(1);
  expect(sleeps("while (!(await ready())) {\n  await delay(50);\n}")).toEqual([]);
  expect(sleeps("setTimeout(() => socket.destroy(), 50);")).toEqual([]);
});
