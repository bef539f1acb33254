import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { SETTINGS } from "../node/settings/flags.ts";

const doc = readFileSync(new URL("../docs/reference/cli.md", import.meta.url), "utf8").replaceAll(
  / +\|/g,
  " |",
);

test("docs/reference/cli.md describes every flag of a node in the words of --help", () => {
  const rows = SETTINGS.map(({ flag, value, help }) => {
    const name = value === null ? `--${flag}` : `--${flag} ${value}`;
    const row = [`\`${name}\``, help].map((cell) => cell.replaceAll("|", String.raw`\|`));
    return `| ${row.join(" | ")} |`;
  });
  expect(rows.filter((row) => !doc.includes(row))).toEqual([]);
});
