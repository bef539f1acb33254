import { expect, test } from "vitest";
import { exportJob } from "../compose/export/job.ts";
import { findTarget, preferService } from "../cli/target.ts";
import { submissionOf } from "../node/api/submit/submission.ts";
import { MAX_ENTRY_BYTES, PLAN_ACTIONS } from "../node/core/timing.ts";
import type { JobSpec } from "../state/spec.ts";
import { TestCluster } from "./fixtures/cluster.ts";

/* Unusual names and wide ranges of ports, which Docker Compose allows. */

const WIDE = "ports: ['20000-24095:30000-34095/udp']";

function specOf(services: string): JobSpec {
  return submissionOf("shop", { compose: `services: {${services}}` }).spec;
}

test.each([
  "python3.12: {image: a}",
  "_base: {image: a}, web: {image: a, depends_on: [_base]}",
  ".hidden: {image: a}",
  "web: {image: a, ports: ['1000-1256:1000-1256']}",
  `web: {image: a, ${WIDE}}`,
  "web: {image: a, ports: ['[::1]:1000-4999:2000-5999', 80]}",
])("%s comes back from an export", (services) => {
  const spec = specOf(services);
  const compose = exportJob(spec, []);
  expect(submissionOf("shop", { compose }).spec).toEqual(spec);
});

test.each([
  [`web: {image: a, ${WIDE}, scale: 4}`, "replicas: must be at most 3 with 4096 ports"],
  ["web: {image: a, ports: [1000-1300]}", "at most 256 ports can be without a fixed host port"],
  [`a: {image: a, ${WIDE}}, b: {image: a, ${WIDE}}`, /already used by services.a.ports\[0]$/],
  [
    `web: {image: a, ports: [${Array.from({ length: 900 }, (_, i) => `1-${3000 + i}:1-${3000 + i}`).join()}]}`,
    "a job publishes at most",
  ],
])("wide ranges have limits: case %#", (services, message) => {
  expect(() => specOf(services)).toThrow(message);
});

test("the host port 0 means a free one, and a protocol may be in capitals", () => {
  const ports = "['0:80', {target: 81, published: 0, protocol: UDP}]";
  expect(specOf(`web: {image: a, ports: ${ports}}`).services[0]?.ports).toEqual([
    { container: 80, host: null, protocol: "tcp" },
    { container: 81, host: null, protocol: "udp" },
  ]);
});

test("a plan for a wide range on many nodes fits into a log entry", () => {
  const cluster = new TestCluster();
  for (let i = 0; i < 24; i++) cluster.admit(`n${i}`);
  cluster.put("shop", ...specOf(`web: {image: a, ${WIDE}, deploy: {mode: global}}`).services);
  const { actions, hasMore } = cluster.plan(PLAN_ACTIONS);
  expect(actions.length).toBeGreaterThan(0);
  expect(JSON.stringify(actions).length).toBeLessThan(MAX_ENTRY_BYTES);
  expect(hasMore).toBe(true);
});

test("a name that is both a slot and a service means the slot, with a warning", async () => {
  const compose = "services: {py: {image: a}, py.1: {image: a}, py.2: {image: a}}";
  const { spec, warnings } = submissionOf("shop", { compose });
  expect(warnings).toHaveLength(2);
  const known: Record<string, unknown> = { "/v1/jobs/shop": spec, "/v1/tasks/shop.py.1": {} };
  const client = {
    find: (route: string, input: object = {}) => {
      const path = route.replace(/\{\w+\}/, String(Object.values(input)[0]));
      return Promise.resolve(JSON.parse(JSON.stringify(known[path] ?? null)));
    },
  };
  const targets = ["shop.py.1", "shop.py.2", "shop.py.3", "shop.py.2.1"].map((text) =>
    findTarget(client, text),
  );
  expect(await Promise.all([...targets, preferService(client, "shop.py.1")])).toMatchObject([
    { kind: "slot", service: "py" },
    { kind: "service", service: "py.2" },
    { kind: "slot", service: "py" },
    { kind: "slot", service: "py.2" },
    { kind: "service", service: "py.1" },
  ]);
});
