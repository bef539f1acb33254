import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { isDeepStrictEqual, parseArgs } from "node:util";
import * as fc from "fast-check";
import { projects, type Project } from "./project.ts";
import { findPeer, isObject, Readers, type ReadOptions } from "./readers.ts";

/**
 * `npm run compare:compose` reads random projects with orch and with Docker Compose, and lists the
 * kinds of differences, each with its shortest example. With folders as arguments, it reads the
 * Compose files there instead.
 */

/** What was found, by kind. */
const kinds = new Map<string, { count: number; example: string }>();

function note(kind: string, example: string): void {
  const known = kinds.get(kind) ?? { count: 0, example };
  const shorter = example.length < known.example.length ? example : known.example;
  kinds.set(kind, { count: known.count + 1, example: shorter });
}

async function compare(readers: Readers, options: ReadOptions, source: string): Promise<void> {
  const expected = readers.readWithPeer(options, ["-p", "shop"]);
  const found = await readers.readWithOrch(options);
  if (expected.kind === "read" && found.kind === "read") {
    for (const { path, values } of differences(expected.project, found.project, ""))
      note(path, `  ${values}\n${source}`);
  } else if (expected.kind === "refused") {
    const who = found.kind === "read" ? "only Docker Compose refuses" : "both refuse";
    note(`${who}: ${general(expected.reason)}`, `  ${expected.reason}\n${source}`);
  } else if (found.kind === "refused") {
    note(`only orch refuses: ${general(found.reason)}`, `  ${found.reason}\n${source}`);
  }
}

interface Difference {
  readonly path: string;
  readonly values: string;
}

function differences(expected: unknown, found: unknown, path: string): readonly Difference[] {
  if (isDeepStrictEqual(expected, found)) return [];
  if (!isObject(expected) || !isObject(found))
    return [{ path, values: `${JSON.stringify(expected)} became ${JSON.stringify(found)}` }];
  const keys = new Set([...Object.keys(expected), ...Object.keys(found)]);
  return [...keys].flatMap((key) => {
    const name = path === "services" ? "*" : key;
    return differences(expected[key], found[key], path === "" ? name : `${path}.${name}`);
  });
}

/** Returns an error message without the names and numbers that differ between projects. */
function general(reason: string): string {
  const last = reason.split("\n").findLast((line) => !line.startsWith("time=")) ?? "";
  return last.replaceAll(/"[^"]*"|\/[\w./-]+|\d+/g, "…");
}

/** Writes the files of a project into an empty folder. */
function write(folder: string, { files }: Project): void {
  rmSync(folder, { recursive: true, force: true });
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), content);
  }
}

async function compareAll(readers: Readers, root: string): Promise<number> {
  for (const name of positionals) {
    const options = { folder: resolve(name), named: [], profiles: [], shell: {} };
    await compare(readers, options, `    ${name}`);
  }
  if (positionals.length > 0) return positionals.length;
  const samples = await fc.sample(projects, {
    numRuns: Number(values.runs),
    seed: Number(values.seed),
  });
  for (const project of samples) {
    const folder = join(root, "shop");
    write(folder, project);
    const { files, ...options } = project;
    const lines = Object.entries({ ...files, options }).map(
      ([key, value]) => `    ${key}: ${JSON.stringify(value)}`,
    );
    await compare(readers, { folder, ...options }, lines.join("\n"));
  }
  return samples.length;
}

function isAgreement(kind: string): boolean {
  return kind.startsWith("both refuse");
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

function report(count: number): void {
  const lines = [...kinds].map(([kind, found]) => {
    const example = isAgreement(kind) ? "" : `\n${found.example}`;
    return `${String(found.count)} × ${kind}${example}`;
  });
  for (const line of lines) say(line);
  say(`${String(count)} projects were compared (seed ${values.seed}).`);
  process.exitCode = [...kinds.keys()].every(isAgreement) ? 0 : 1;
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    runs: { type: "string", default: "300" },
    seed: { type: "string", default: String(Date.now() % 1_000_000) },
  },
});
const peer = findPeer();
if (peer === null) {
  say("Skipped, because there is no Docker Compose. COMPOSE_PEER can name its program.");
} else {
  const root = realpathSync(mkdtempSync(join(tmpdir(), "orch-compose-")));
  try {
    const home = join(root, "home");
    mkdirSync(home);
    report(await compareAll(new Readers(peer, home), root));
  } finally {
    process.chdir("/");
    rmSync(root, { recursive: true, force: true });
  }
}
