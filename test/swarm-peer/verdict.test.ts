import { expect, test } from "vitest";
import type { OrchFinished } from "../fixtures/orch-process.ts";
import { fails, refused, works } from "./step.ts";
import { judge } from "./verdict.ts";

function said(stdout: string, stderr = "", code = 0): OrchFinished {
  return { stdout, stderr, code };
}

test.each([
  ["qgbqjzhqkv51   Running 2 seconds ago", "oyairovduaea  Running less than a second ago"],
  ['{"a":"10.0.1.2/24","b":1}', '{"b":1,"a":"10.193.0.7/12"}'],
])("ids, times and addresses are no difference: %s", (swarm, orch) => {
  expect(judge(works(""), said(swarm), said(orch)).kind).toBe("same");
});

test.each([
  [said("a\nb"), said("b\na")],
  [said("a"), said("a\na")],
  [said("a"), said("", "a")],
  [said("a"), said("a", "", 1)],
  [said('{"a":[]}'), said('{"a":null}')],
  [said('{"a":{}}'), said("{}")],
  [said("2026-01-01T00:00:00Z"), said("0001-01-01T00:00:00Z")],
  [said("10.0.1.2/24"), said("10.0.1.2")],
])("any other difference is found: %j and %j", (swarm, orch) => {
  expect(judge(works(""), swarm, orch).kind).toBe("unexpected");
});

test("a declared difference explains only its own lines", () => {
  const step = works("", { how: "No a.", lines: /^- \.a / });
  const swarm = said('{"a":1,"b":1}');
  expect(judge(step, swarm, said('{"b":1}'))).toEqual({ kind: "different", notes: ["No a."] });
  expect(judge(step, swarm, said('{"b":2}')).notes).toEqual(["- .b = 1", "+ .b = 2"]);
});

test("an equal error passes only where it is expected, and it is no refusal", () => {
  const error = said("", "unknown flag", 1);
  const kinds = [fails, works, refused].map((step) => judge(step(""), error, error).kind);
  expect(kinds).toEqual(["same", "unexpected", "unexpected"]);
});
