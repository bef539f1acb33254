import { expect, test } from "vitest";
import type { ServiceSpec } from "../../../../state/spec.ts";
import { serviceSpec } from "../../../../test/fixtures/cluster.ts";
import { parseText } from "../../../../test/fixtures/compose.ts";
import { withoutValues } from "../../../../contract/jobs/hidden-values.ts";
import { diffServices } from "./job-diff.ts";

const web = serviceSpec("web");

test.each<[Partial<ServiceSpec>, string, string | null, string]>([
  [{ image: "nginx:2" }, "image", "nginx:1", "nginx:2"],
  [{ imagePin: { digest: "sha256:1", id: null } }, "image.digest", null, "sha256:1"],
  [{ replicas: 3 }, "deploy.replicas", "1", "3"],
  [{ command: ["a", "b c"] }, "command", null, '["a","b c"]'],
  [{ environment: { MODE: "" } }, "environment.MODE", null, ""],
])("the change %j appears under its key", (changes, key, from, to) => {
  expect(diffServices([web], [{ ...web, ...changes }])).toEqual([
    { service: "web", change: "changed", keys: [{ key, from, to }] },
  ]);
});

const PRIVATE = `
name: shop
services:
  test: { image: probe }
  web:
    image: nginx:2
    entrypoint: [canary]
    command: serve canary
    environment: { A: canary, test: canary }
    labels: { a: canary }
    annotations: { a: canary }
    healthcheck: { test: check canary, interval: 2s }
    post_start: [{ command: canary, environment: { A: canary } }]
    pre_stop: [{ command: canary }]
    logging: { driver: splunk, options: { a: canary } }
    volumes: ["files:/files"]
    depends_on: [test]
    deploy: { labels: { a: canary } }
    x-orch:
      verify: check canary
      domain: { name: shop.test, port: 80, headers: { X-Key: canary } }
  db:
    image: postgres
    x-orch: { active: { test: check canary } }
volumes:
  files: { driver_opts: { type: cifs, device: //nas/files, o: canary }, labels: { a: canary } }
`;

function canaries(text: string): ReadonlySet<string> {
  return new Set(text.match(/canary-\d+/g));
}

test("free text is hidden whatever it looks like, and its keys and all settings stay", () => {
  const text = PRIVATE.replaceAll("canary", (word, at) => `${word}-${at}`);
  const outcome = parseText(text);
  if (outcome.kind === "invalid") throw new Error(JSON.stringify(outcome.problems));
  const whole = diffServices([], outcome.spec.services);
  const shown = withoutValues(whole).flatMap(({ keys }) => keys);
  expect(canaries(JSON.stringify(whole))).toEqual(canaries(text));
  expect(JSON.stringify(shown)).not.toContain("canary");
  expect(shown.map(({ key }) => key)).toEqual(
    whole.flatMap(({ keys }) => keys.map(({ key }) => key)),
  );
  expect(shown).toEqual(
    expect.arrayContaining([
      { key: "environment.A", from: null, to: "(hidden)" },
      { key: "image", from: null, to: "nginx:2" },
      { key: "healthcheck.interval", from: null, to: "2s" },
      { key: "depends_on.test.condition", from: null, to: "service_started" },
    ]),
  );
});

test("only services that differ are listed", () => {
  expect(diffServices([web, serviceSpec("old")], [serviceSpec("new"), web])).toMatchObject([
    { service: "new", change: "added" },
    { service: "old", change: "removed" },
  ]);
});
