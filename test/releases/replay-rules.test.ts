import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect, test } from "vitest";
import { REPLAY_RULES } from "../../state/replay-rules.ts";
import type { Site } from "./replay-probe.ts";

test("each use of each replay rule changes the state that some recorded log leads to", () => {
  const probe = join(import.meta.dirname, "replay-probe.ts");
  const sites: Site[] = JSON.parse(execFileSync(process.execPath, [probe], { encoding: "utf8" }));
  expect(new Set(sites.map(({ rule }) => rule))).toEqual(new Set(Object.keys(REPLAY_RULES)));
  expect(sites.filter(({ isGuarded }) => !isGuarded)).toEqual([]);
});
