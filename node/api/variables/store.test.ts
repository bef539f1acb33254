import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseEnvFile } from "../../../compose/document/dotenv.ts";
import { NO_FILES, readEnvText } from "../../../compose/document/files.ts";
import { ProblemList } from "../../../compose/document/problem.ts";
import { valuesOf, withStandIns } from "../../../compose/document/kept-variables.ts";
import { EMPTY_STORE, inEffect, withChange } from "./store.ts";

const TERMS = { file: ".env", isForPreviews: false, deploys: true };

test("a rollback takes deployed changes back, and keeps those that were only stored", async () => {
  const values = fc.dictionary(fc.constantFrom("A", "B", "C"), fc.constantFrom("1", "2", null));
  const step = fc.tuple(fc.constantFrom("deploy", "refused", "store", "rollback"), values);
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 9 }), (steps) => {
      let [store, next] = [EMPTY_STORE, 0];
      // What each version that a rollback can reach should have.
      const versions = [{ revision: 0, expected: new Map<string, string | null>() }];
      for (const [kind, given] of steps) {
        const { revision: present = 0, expected = new Map() } = versions.at(-1) ?? {};
        const changed = Object.entries(given).filter(
          ([name, it]) => it !== (expected.get(name) ?? null),
        );
        if (kind === "rollback" && versions.length > 1) versions.pop();
        if (kind !== "rollback")
          store = withChange(
            store,
            { ...TERMS, values: given },
            { present, next: kind === "store" ? 0 : ++next },
          );
        if (kind === "deploy")
          versions.push({ revision: next, expected: new Map([...expected, ...changed]) });
        for (const each of kind === "store" ? versions : [])
          for (const [name, value] of changed) each.expected.set(name, value);
        const last = versions.at(-1);
        const set = [...(last?.expected ?? [])].filter(([, value]) => value !== null);
        expect(valuesOf(inEffect(store, last?.revision ?? 0), ".env")).toEqual(
          Object.fromEntries(set),
        );
      }
    }),
    { numRuns: 500 },
  );
});

test("a variable that changes often keeps its value, and the store stays small", () => {
  let store = EMPTY_STORE;
  for (let next = 1; next <= 50; next++)
    store = withChange(store, { ...TERMS, values: { A: `${next}` } }, { present: next - 1, next });
  expect(store.entries).toHaveLength(10);
  expect([50, 45, 0].map((at) => inEffect(store, at).variables[0]?.value)).toEqual([
    "50",
    "45",
    "41",
  ]);
});

test("any value reaches a task through an env_file as it is", async () => {
  const unit = fc.constantFrom(..."\"'\\$ {}#=\n\r\tnaü`".split(""));
  await fc.assert(
    fc.property(fc.string({ unit }), (value) => {
      const kept = {
        variables: [{ file: "web.env", name: "A", value }],
        imported: [{ file: "web.env", isRaw: false }],
      };
      const read = readEnvText(withStandIns(NO_FILES, "/p", kept), "/p/web.env");
      const reading = { problems: new ProblemList(), warnings: new ProblemList() };
      const parsed = parseEnvFile(read.kind === "text" ? read.text : "", "web.env", {}, reading);
      expect([...parsed].map(([name, setting]) => [name, setting.value])).toEqual([["A", value]]);
    }),
    { numRuns: 1_000 },
  );
});
