import { expect, test } from "vitest";
import type { OperationView } from "../../contract/data/volume-data.ts";
import { fault, faultOf } from "../../lib/errors.ts";
import { requireDone } from "./operations.ts";

function hintAfter(code: "unreachable" | "too-large", hint: string): string {
  const failure = fault(code, "It has failed", hint);
  const move: unknown = { kind: "move", phase: "failed", volumes: [{ name: "v" }], failure };
  try {
    // oxlint-disable-next-line no-unsafe-type-assertion -- the error uses no other field
    requireDone([move as OperationView]);
    return "";
  } catch (error) {
    return faultOf(error).hint;
  }
}

test("an operation that has lost a node says once that it can be repeated", () => {
  expect(hintAfter("unreachable", "See it.")).toContain("See it. Repeat the command");
  expect(hintAfter("unreachable", "Try again.")).toBe("Try again.");
  expect(hintAfter("too-large", "Free space.")).toBe("Free space.");
});
