import { basename } from "node:path";
import { expect, test } from "vitest";
import { offences } from "./fixtures/offences.ts";
import { codeOf, isIn, isTest, PRODUCT, read, SOURCES } from "./fixtures/sources.ts";

/* Rules for the source that no linter knows. layers.test.ts has those for imports. */

/** Words for unfinished work. */
const LEFT_UNDONE = /\b(TODO|FIXME|XXX|placeholder)\b/i;

/** Matches a sleep for a fixed time. Timeouts are allowed. */
const SLEEP =
  /\bawait (delay|sleep|pause|setTimeout)\(|\bawait new Promise[^;]*?setTimeout\(|useFakeTimers/g;
const LOOP = /\b(for|while)\s*(await\s*)?\(|\bdo\s*\{/g;

/** All files except this one, which contains the words that it searches for. */
const others = SOURCES.filter((file) => file !== "test/tidy.test.ts");

test("what other nodes send is parsed with lib/json.ts, which refuses the key __proto__", () => {
  const receivers = [
    "node/network/",
    "node/api/",
    "node/network/peers/",
    "node/api/docker/",
    "node/storage/snapshot-transfer.ts",
  ];
  const careless = PRODUCT.filter(
    (file) => isIn(file, receivers) && /\bJSON\.parse\b/.test(codeOf(read(file), "with strings")),
  );
  expect(careless).toEqual([]);
});

test("rules about tasks read the codes of reports, and not their wording", () => {
  const folders = [
    "state/",
    "scheduler/",
    "runtime/worker/",
    "node/api/docker/",
    "cli/commands/",
    "cli/ui/",
    "cli/wait/",
    "cli/import/",
    "conditions/",
    "node/core/",
    "node/features/metrics/",
  ];
  const rules = PRODUCT.filter(
    (file) => isIn(file, folders) && file !== "state/tasks/report-code.ts",
  );
  const reads =
    /\bmessage\??\.(startsWith|endsWith|includes|match)\(|\.(test|exec)\([\w.?]*\bmessage\b/g;
  expect(offences(rules, (file) => read(file).match(reads) ?? [])).toEqual([]);
});

test("every file has a name in kebab-case", () => {
  const named = SOURCES.filter((file) => !/^[a-z0-9-]+(\.[a-z]+)*\.tsx?$/.test(basename(file)));
  expect(named).toEqual([]);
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
  // The apt of a lab's server does not change the real machine.
  const installers = ["test/needs/", "test/fixtures/servers/server.ts"];
  const tests = others.filter(
    (file) => isTest(file) && !installers.some((start) => file.startsWith(start)),
  );
  const own =
    /\.(skipIf|runIf|todo)\b|\b(test|describe)\.skip\b|\(\{\s*skip\b|\bapt-get (update|install)/g;
  expect(offences(tests, (file) => read(file).match(own) ?? [])).toEqual([]);
});

test("a wait for a fixed time is found, and a pause between two checks is accepted", () => {
  expect(sleeps("await delay(100);")).toEqual(["await delay("]);
  expect(sleeps("for (const x of y) {\n  z(x);\n}\nawait sleep(1);")).toEqual(["await sleep("]);
  expect(sleeps("await new Promise((resolve) => setTimeout(resolve, 5));")).toHaveLength(1);
  expect(sleeps("while (!(await ready())) {\n  await delay(50);\n}")).toEqual([]);
  expect(sleeps("setTimeout(() => socket.destroy(), 50);")).toEqual([]);
});
