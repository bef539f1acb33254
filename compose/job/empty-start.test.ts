import { expect, test } from "vitest";
import { parseText, problemsOf } from "../../test/fixtures/compose.ts";

function file(recover: string, mount = "db:/data", top = "volumes: {db: }"): string {
  const keys = `volumes: [${mount}], deploy: {replicas: 3}, x-orch: {data: {recover: ${recover}}}`;
  return `services:\n  db: {image: a, healthcheck: {test: ask}, ${keys}}\n${top}`;
}

test.each([
  ["empty", 300_000],
  ["{start: empty, after: 30s}", 30_000],
])("recover: %s needs no copies, and takes none from its job", (recover, afterMs) => {
  const top = "volumes: {db: }\nx-orch: {data: {copies: 2, every: 1m, backup: far}}";
  const outcome = parseText(file(recover, "db:/data", top));
  expect(outcome).toMatchObject({ kind: "parsed", warnings: [] });
  const [service] = outcome.kind === "parsed" ? outcome.spec.services : [];
  expect(service?.startsEmptyAfterMs).toBe(afterMs);
  expect(service?.protection).toEqual([{ target: null, copies: 0, backup: "far" }]);
});

test.each([
  file("{start: full}"),
  file("empty").replace("test: ask", "disable: true"),
  file("{start: empty, max_age: 1h}"),
  file("empty", ""),
  file("empty", "/srv/db:/data"),
  file("empty", "db:/data", "volumes: {db: {external: true}}"),
  file("empty", "db:/data", "volumes: {db: {x-orch: {replicas: share}}}"),
  file("empty", "db:/data", "volumes: {db: {x-orch: {recover: empty}}}"),
  file("empty", "db:/data", "volumes: {db: }\nx-orch: {data: {recover: empty}}"),
])("%s is refused", (text) => {
  expect(problemsOf(text)).toHaveLength(1);
});
