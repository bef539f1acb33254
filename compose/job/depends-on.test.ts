import { expect, test } from "vitest";
import { parseText, problemsOf, warningsOf } from "../../test/fixtures/compose.ts";
import type { ServiceSpec } from "../../state/spec.ts";

/** Parses a file whose service `web` depends on others, and returns its services by name. */
function servicesOf(dependsOn: string, db = "image: db"): ReadonlyMap<string, ServiceSpec> {
  const outcome = parseText(
    `services: {web: {image: a, depends_on: ${dependsOn}}, db: {${db}}, cache: {image: c}}`,
  );
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  return new Map(outcome.spec.services.map((service) => [service.name, service]));
}

const started = { condition: "started", isRequired: true, restarts: false };

test.each([
  [
    "[db, cache]",
    [
      { service: "db", ...started },
      { service: "cache", ...started },
    ],
  ],
  ["", []],
  ["{db: }", [{ service: "db", ...started }]],
  ["{db: {condition: service_healthy}}", [{ service: "db", ...started, condition: "healthy" }]],
  [
    "{db: {condition: service_completed_successfully, required: false, restart: true}}",
    [{ service: "db", condition: "completed", isRequired: false, restarts: true }],
  ],
  [
    "{gone: {condition: service_started, required: false}}",
    [{ service: "gone", ...started, isRequired: false }],
  ],
])("depends_on: %s", (text, expected) => {
  expect(servicesOf(text).get("web")?.dependsOn).toEqual(expected);
});

test.each([
  ["depends_on: [gone]", '1:41 services.web.depends_on[0]: there is no service "gone"'],
  ["depends_on: [db, db]", '1:45 services.web.depends_on[1]: the service "db" is listed twice'],
  ["depends_on: [web]", "these services wait for each other: web → web"],
  ["depends_on: {db: {condition: up}}", 'condition: must not be "up"'],
  ["depends_on: {db: {when: now}}", 'unknown key "when"'],
])("%s is refused", (line, problem) => {
  const found = problemsOf(`services: {web: {image: a, ${line}}, db: {image: d}}`);
  expect(found).toHaveLength(1);
  expect(found[0]).toContain(problem);
});

test("services that wait for each other are refused, with the whole circle", () => {
  const file =
    "services: {a: {image: x, depends_on: [b]}, b: {image: x, depends_on: {c: }}, c: {image: x, depends_on: [a]}, d: {image: x, depends_on: [a]}}";
  const [problem = "", ...others] = problemsOf(file);
  expect(others).toEqual([]);
  expect(problem).toMatch(/^1:39 services\.a\.depends_on\[0\]: .*: a → b → c → a$/);
});

test("a service that others wait for to complete never runs again after a success", () => {
  const text = "{db: {condition: service_completed_successfully}}";
  const conditionOf = (db: string): unknown => servicesOf(text, db).get("db")?.restart.condition;
  expect(conditionOf("image: m, deploy: {}")).toBe("on-failure");
  expect(conditionOf("image: m, restart: always")).toBe("on-failure");
  expect(conditionOf("image: m, restart: 'no'")).toBe("none");
  const file = `services: {web: {image: a, depends_on: ${text}}, db: {image: m, restart: always}}`;
  expect(warningsOf(file)).toEqual([
    expect.stringContaining(
      "services.db.restart: the service is not restarted after it succeeds, because web",
    ),
  ]);
});
