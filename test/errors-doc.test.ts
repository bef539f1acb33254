import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { ERRORS } from "../lib/errors.ts";

/** docs/reference/errors.md must describe exactly the errors of the table in lib/errors.ts. */

interface Listed {
  readonly status: number;
  readonly exit: number;
  readonly retryable: boolean;
}

const text = readFileSync(new URL("../docs/reference/errors.md", import.meta.url), "utf8");
/** The text below each heading. */
const sections = text.split(/^### /m).slice(1);

function listed(section: string): [code: string, what: Listed] {
  const match = /^`([a-z-]+)`\n\nHTTP (\d{3}), exit (\d+)(, safe to repeat)?\. /.exec(section);
  if (match === null) throw new Error(`a section has another form:\n${section.slice(0, 100)}`);
  const [, code = "", status, exit, repeat] = match;
  return [code, { status: Number(status), exit: Number(exit), retryable: repeat !== undefined }];
}

test("the document lists exactly the existing codes, each with its status and exit code", () => {
  expect(Object.fromEntries(sections.map(listed))).toEqual(ERRORS);
  expect(sections.length, "no code twice").toBe(Object.keys(ERRORS).length);
});

test("every code has an example, and says what to do", () => {
  for (const section of sections) {
    expect(section).toMatch(/^- Typical: .*`/m);
    expect(section).toMatch(/^- Do: .{10}/m);
  }
});

test("every exit code is explained", () => {
  const [, explained = ""] = /^The exit codes: ([^.]*)\./ms.exec(text) ?? [];
  const exits = new Set(Object.values(ERRORS).map(({ exit }) => exit));
  for (const exit of exits) expect(explained).toMatch(new RegExp(`\\b${exit} `));
});
