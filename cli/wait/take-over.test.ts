import { expect, test } from "vitest";
import { takeOverLines } from "./take-over.ts";

test("a take-over warns of each step that runs again", () => {
  const view = { job: "j", nodeName: "a", phase: "prepare", message: "", failure: null } as const;
  const taken = { containers: ["j-db-1"], folders: [], anonymous: [], hasSnapshot: true };
  const warnings = (steps: string[]) => takeOverLines({ ...view, ...taken, steps }).slice(1);
  expect(warnings([])).toEqual([]);
  expect(warnings(["migrate"])).toEqual([expect.stringContaining("migrate runs again")]);
});
