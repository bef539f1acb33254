import { existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import type { Command } from "commander";
import { describe, expect, test } from "vitest";
import { buildProgram } from "../cli/program/program.ts";
import { offences } from "./fixtures/offences.ts";
import { headingOf } from "./sim/mutant.ts";
import { MUTANTS } from "./sim/mutant-list.ts";

/** Checks the facts in the documents that a program can check. */

const root = join(import.meta.dirname, "..");

function read(file: string): string {
  return readFileSync(join(root, file), "utf8");
}

const documents = [
  ...readdirSync(root).filter((name) => name.endsWith(".md")),
  ...readdirSync(join(root, "docs"), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md"))
    .map((name) => join("docs", name)),
  "test/scenarios/README.md",
];

/** The files of this project, without dependencies and build output. */
const files = readdirSync(root, { recursive: true, encoding: "utf8" }).filter(
  (name) => !/(^|\/)(node_modules|dist|\.git)\//.test(name),
);
const fileNames = new Set(files.map((file) => basename(file)));

/** The sources without comments, because a comment may mention a name that no longer exists. */
const sources = files
  .filter((file) => file.endsWith(".ts") && file !== "test/documents.test.ts")
  .map((file) => read(file).replaceAll(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, ""));
const alerts = read("examples/monitoring/alerts.yml");
const words = new Set([...sources, alerts].flatMap((text) => text.match(/\w+/g) ?? []));

/** The anchor that GitHub makes for a heading. */
function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}\s_-]/gu, "")
    .replaceAll(/\s/g, "-");
}

function anchorsOf(file: string): string[] {
  return [...read(file).matchAll(/^#+ (.+)$/gm)].map(([, heading = ""]) => anchorOf(heading));
}

test("the version has an entry in the changelog", () => {
  const { version } = JSON.parse(read("package.json"));
  expect(read("CHANGELOG.md")).toContain(`\n## ${version}\n`);
});

test("the README's first link leads to the path to production, of at most 3,000 words", () => {
  const [, path = ""] = /\]\((.+?)\)/.exec(read("README.md")) ?? [];
  expect(path).toBe("docs/start/from-compose.md");
  expect(read(path).split(/\s+/).length).toBeLessThanOrEqual(3_000);
});

test("of the manual, only the guide to upgrades and the error's example name feature levels", () => {
  const manual = documents.filter((file) => /^docs\/(?:start|guides|reference)\//.test(file));
  const naming = manual.filter((file) => /\blevel(?:\]\(\S+\))?\s+\d/i.test(read(file)));
  expect(naming.toSorted()).toEqual(["docs/guides/upgrade.md", "docs/reference/errors.md"]);
});

function brokenLinks(file: string): string[] {
  return [...read(file).matchAll(/\]\(([^)\s]+)\)/g)].flatMap(([, link = ""]) => {
    if (/^https?:/.test(link)) return [];
    const [path = "", anchor] = link.split("#");
    const target = path === "" ? file : join(dirname(file), path);
    if (!existsSync(join(root, target))) return [link];
    return anchor === undefined || anchorsOf(target).includes(anchor) ? [] : [link];
  });
}

test("all links work", () => {
  expect(offences(documents, brokenLinks)).toEqual([]);
});

/**
 * The files and folders that the text names in backticks but that do not exist. A document may
 * leave out the folder of a file, or the first part of its path.
 */
function missingFiles(text: string): string[] {
  const paths = [...text.matchAll(/`((?:[a-z0-9-]+\/)+(?:[a-z0-9.-]+\.(?:ts|md|txt))?)`/g)]
    .map(([, path = ""]) => path)
    .filter((path) => !files.some((file) => `/${file}`.endsWith(`/${path.replace(/\/$/, "")}`)));
  const names = [...text.matchAll(/`([a-z][a-z0-9-]+(?:\.[a-z]+)*\.(?:ts|txt))`/g)]
    .map(([, name = ""]) => name)
    .filter((name) => !fileNames.has(name));
  return [...paths, ...names];
}

test("the files, tests and folders that the documents name exist", () => {
  expect(offences(documents, (file) => missingFiles(read(file)))).toEqual([]);
});

test("files and tests that do not exist are found", () => {
  expect(missingFiles("`log.test.ts`, `cluster.test.ts`, `test/sim/` and `raft.ts`")).toEqual([]);
  const wrong = ["none.test.ts", "state/none.test.ts", "test/none/", "none.ts", "none.txt"];
  expect(missingFiles(wrong.map((name) => `\`${name}\``).join(", "))).toHaveLength(wrong.length);
});

/** The words after a command without subcommands are its arguments, and are not checked. */
function exists(group: Command, [name, ...rest]: readonly string[]): boolean {
  if (name === undefined || group.commands.length === 0) return true;
  const command = group.commands.find((one) => [one.name(), ...one.aliases()].includes(name));
  return command !== undefined && exists(command, rest);
}

describe("commands", () => {
  const program = buildProgram();

  /** Looks in backticks, in indented blocks, in blocks of shell code and after a prompt. */
  function unknownCommands(text: string): string[] {
    const indented = text.replaceAll(/^```(?:sh|bash)\n[^]*?^```/gm, (block) =>
      block.replaceAll(/^/gm, "    "),
    );
    return [...indented.matchAll(/(?:^ {4}|`|(?:\$|\w#) )(?:sudo )?orch((?: [a-z][a-z-]*)+)/gm)]
      .map(([, shown = ""]) => shown.trim())
      .filter((shown) => !exists(program, shown.split(" ")));
  }

  test("the commands that the documents show exist", () => {
    expect(offences(documents, (file) => unknownCommands(read(file)))).toEqual([]);
  });

  test("commands that do not exist are found", () => {
    const text = "`orch ps shop`, `orch node ls`, `orch node swim`\n```sh\norch fly\n```";
    expect(unknownCommands(text)).toEqual(["node swim", "fly"]);
  });

  test("npm scripts that the documents name exist", () => {
    const { scripts } = JSON.parse(read("package.json"));
    const named = documents.flatMap((file) =>
      [...read(file).matchAll(/npm (?:run ([a-z:-]+)|(start|test)\b)/g)].map(
        ([, script, short]) => script ?? short,
      ),
    );
    expect(named.filter((name) => name === undefined || !Object.hasOwn(scripts, name))).toEqual([]);
  });
});

/**
 * The names of environment variables. The code computes some of them, so they are not in the
 * sources.
 */
const ENVIRONMENT = /^(ORCH_\w+|NO_COLOR)$/;

/**
 * Names in backticks, such as `becomeLeader` or `RaftLog.append`, that no longer exist in the
 * sources.
 */
function unknownSymbols(text: string): string[] {
  const names = [...text.matchAll(/`([A-Za-z_]\w*(?:\.\w+)?)`/g)].map(([, name = ""]) => name);
  return names.filter((name) => {
    const [owner = "", member] = name.split(".");
    if (member !== undefined) {
      // Skip the name if the part before the dot is not a class or a type. Such a name is a file, a
      // host or an argument of a command.
      if (!/^[A-Z]\w*[a-z]/.test(owner)) return false;
      const declared = new RegExp(`\\b(?:class|interface|type|const) ${owner}\\b`);
      return !sources.some(
        (code) => declared.test(code) && new RegExp(`\\b${member}\\b`).test(code),
      );
    }
    const isCode = /[a-z][A-Z]|^[A-Z][a-z]+$|^[A-Z]+_[A-Z_]+$/.test(name);
    return isCode && !ENVIRONMENT.test(name) && !words.has(name);
  });
}

function isFunction(name: string): boolean {
  return sources.some((code) => new RegExp(`\\bfunction ${name}\\b`).test(code));
}

test("the code that the documents name exists", () => {
  expect(offences(documents, (file) => unknownSymbols(read(file)))).toEqual([]);
});

test("names that do not exist are found", () => {
  expect(
    unknownSymbols("`becomeLeader`, `RaftLog.append`, `RaftLog`, `append` and `raft.ts`"),
  ).toEqual([]);
  expect(unknownSymbols("`becomeKing`, `RaftLog.burn` and `Raftlog.append`")).toHaveLength(3);
});

describe("docs/internals/raft.md", () => {
  const rules = [...read("docs/internals/raft.md").matchAll(/^(\d+)\. +(\w.*)$/gm)].map(
    ([, rule, text = ""]) => ({ rule: Number(rule), text }),
  );

  test("the functions of each rule exist", () => {
    expect(rules).not.toEqual([]);
    const missing = rules.flatMap(({ rule, text }) =>
      [...text.matchAll(/`([a-z]\w+)`/g)]
        .filter(([, name = ""]) => !isFunction(name))
        .map(([, name]) => `rule ${rule}: ${name}`),
    );
    expect(missing).toEqual([]);
  });

  test("the tests of each rule name it", () => {
    const silent = rules.flatMap(({ rule, text }) => {
      const isNamed = new RegExp(`"[^"]*\\brules? (?:\\d+ and )?${rule}\\b`);
      return [...text.matchAll(/`((?:autopilot\/)?[\w-]+\.test\.ts)`/g)]
        .filter(([, name]) => !isNamed.test(read(`consensus/${name}`)))
        .map(([, name]) => `rule ${rule}: ${name}`);
    });
    expect(silent).toEqual([]);
  });
});

test("docs/internals/mutants.md lists all planted bugs", () => {
  const sections = read("docs/internals/mutants.md").split(/^## /m).slice(1);
  const listed = sections.flatMap((text) =>
    [...text.matchAll(/^- (.+?): /gm)].map(([, name]) => `${text.split("\n")[0]}: ${name}`),
  );
  expect(new Set(listed)).toEqual(
    new Set(MUTANTS.map(({ rule, name }) => `${headingOf(rule)}: ${name}`)),
  );
});

test("docs/internals/raft.md and docs/internals/invariants.md name all checks of the simulator, and no others", () => {
  const folder = join(root, "test/sim");
  const simulator = readdirSync(folder).map((name) => readFileSync(join(folder, name), "utf8"));
  const checks = simulator.flatMap((text) =>
    [...text.matchAll(/new Violation\(\s*"([^"]+)"/g)].map(([, name]) => name),
  );
  const text = read("docs/internals/raft.md") + read("docs/internals/invariants.md");
  const named = [...text.matchAll(/\b_([a-z][a-z -]+)_\b/g)].map(([, name]) => name);
  expect(new Set(named)).toEqual(new Set(checks));
});
