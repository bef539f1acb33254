import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { familyOf, ownReleaseHint, PROGRAMS } from "../lib/programs.ts";

const PAGE = readFileSync(new URL("../docs/reference/programs.md", import.meta.url), "utf8");

test("the manual has the lowest versions and the commands that orch uses", () => {
  const rows = [...PAGE.matchAll(/^\| `([\w-]+)` +\|[^|]+\| ([\d.]+) /gm)].map((row) =>
    row.slice(1),
  );
  expect(rows).toEqual(
    Object.entries(PROGRAMS).flatMap(([name, { lowest }]) =>
      lowest ? [[name, lowest.version]] : [],
    ),
  );
  const others = ["ubuntu", "rhel"].flatMap((id) =>
    Object.values(familyOf(`ID=${id}`)?.elsewhere ?? {}),
  );
  const commands = new Set([...others, ownReleaseHint("restic").split("`")[1]]);
  expect(new Set(PAGE.match(/(?<=^ {4}).+/gm))).toEqual(commands);
});
