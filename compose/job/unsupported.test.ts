import { describe, expect, test } from "vitest";
import { problemsOf } from "../../test/fixtures/compose.ts";

// Keys of the Compose Specification that this version does not support, by section.
const REFUSED: readonly (readonly [string, string])[] = [
  ["services.web", "models provider"],
  ["services.web", "cpu_count cpu_percent credential_spec isolation"],
  ["services.web.deploy.resources.reservations", "pids"],
  ["services.web.x-orch", "shared"],
  ["", "models"],
];

/** A file that has the key `path` with this value. */
function fileWith(path: readonly string[], value: string): string {
  const lines = path.map(
    (part, depth) => `${"  ".repeat(depth)}${part}:${depth === path.length - 1 ? ` ${value}` : ""}`,
  );
  const rest = path[0] === "services" ? [] : ["services: {other: {image: a}}"];
  return [...lines, ...rest].join("\n");
}

describe.each(REFUSED)("in %s", (section, keys) => {
  const pathOf = (key: string): string[] => (section === "" ? [key] : [...section.split("."), key]);

  test.each(keys.split(" "))("%s is refused as unsupported", (key) => {
    const path = pathOf(key);
    const found = problemsOf(fileWith(path, "{a: 1}"));
    const message = `${path.join(".")}: ${key} is not supported by this version of orch`;
    expect(found.map((line) => line.slice(line.indexOf(" ") + 1))).toContain(message);
  });

  test.each(keys.split(" "))("%s is accepted if it is empty", (key) => {
    for (const value of ["", "{}", "[]"]) {
      const found = problemsOf(fileWith(pathOf(key), value));
      expect(found.filter((line) => line.includes(key))).toEqual([]);
    }
  });
});
