import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { OPTION_KEYS } from "./options.ts";
import { DEPLOY, PLACEMENT, PORT, SERVICE, TOP, TOP_VOLUME, VOLUME } from "./sections.ts";

const DOCUMENT = readFileSync(join(import.meta.dirname, "../../docs/reference/compose.md"), "utf8");

test("docs/reference/compose.md has every key of a service", () => {
  const sections = [TOP, SERVICE, DEPLOY, PLACEMENT, PORT, VOLUME, TOP_VOLUME];
  const known = sections.flatMap(({ supported, refused }) => [
    ...supported,
    ...Object.keys(refused),
  ]);
  const keys = [...known, ...Object.values(OPTION_KEYS).map(([key]) => key)];
  const missing = keys.filter((key) => !new RegExp(`[\`.{ ]${key}[\`,.:}]`).test(DOCUMENT));
  expect(missing).toEqual([]);
});
