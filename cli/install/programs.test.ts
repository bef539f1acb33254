import { expect, test } from "vitest";
import type { ProgramView } from "../../contract/programs.ts";
import { parseAnswer } from "../boundary.ts";
import { provideProgram } from "./programs.ts";

function answering(state: ProgramView["state"], output: readonly string[]) {
  return async <Body>() => parseAnswer<Body>(JSON.stringify({ state, output, obstacle: null }));
}

function provide(state: ProgramView["state"], output: readonly string[]) {
  const client = { get: answering("missing", []), ask: answering(state, output) };
  const context = { client, json: false, quiet: true };
  return provideProgram(context, "haproxy", [{ id: "a", name: "a" }], true);
}

test("an installation succeeds only if the package manager does", async () => {
  expect(await provide("installed", [])).toEqual([]);
  await expect(provide("installed", ["No space left"])).rejects.toThrow(/failed\n +No space left/);
  await expect(provide("failed", ["No such package"])).rejects.toThrow(/failed\n +No such package/);
  await expect(provide("missing", [])).rejects.toThrow("was interrupted");
});
