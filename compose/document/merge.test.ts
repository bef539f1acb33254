import { expect, test } from "vitest";
import { loadedWeb } from "../../test/fixtures/document.ts";

/** Merges two services. The second comes from a later file. */
function merged(first: string, second: string): unknown {
  const folder = {
    "a.yaml": `services: {web: {${first}}}`,
    "b.yaml": `services: {web: {${second}}}`,
  };
  return loadedWeb(folder, {}, ["a.yaml", "b.yaml"]);
}

// All results are those of Docker Compose 2.26.
test.each([
  ["image: a, hostname: x", "image: b", { image: "b", hostname: "x" }],
  ["image: a, deploy: {replicas: 2}", "image: , deploy: ", { image: "a", deploy: { replicas: 2 } }],
  ["command: [a, b]", "command: c", { command: "c" }],
  ["command: a", "command: ", { command: null }],
  ["entrypoint: [a]", "entrypoint: [b]", { entrypoint: ["b"] }],
  [
    "healthcheck: {test: [CMD, a], retries: 3}",
    "healthcheck: {test: b}",
    { healthcheck: { test: "b", retries: 3 } },
  ],
  [
    "environment: {A: 1, B: 2, C: 3}",
    "environment: [A=x, B, C=, D=022]",
    { environment: { A: "x", B: null, C: "", D: "022" } },
  ],
  ["labels: [a=1, b]", "labels: {a: 022, c: 1.50}", { labels: { a: "18", b: null, c: "1.5" } }],
  ["deploy: {labels: {a: 1}}", "deploy: {labels: [a=2]}", { deploy: { labels: { a: "2" } } }],
  [
    "depends_on: {b: {condition: service_healthy, restart: true}}",
    "depends_on: [b, c]",
    {
      depends_on: {
        b: { condition: "service_started", restart: true },
        c: { condition: "service_started" },
      },
    },
  ],
  [
    "networks: {n: {priority: 1}}",
    "networks: [n, m]",
    { networks: { n: { priority: 1 }, m: null } },
  ],
  ["dns: 1.1.1.1", "dns: [2.2.2.2, 1.1.1.1]", { dns: ["1.1.1.1", "2.2.2.2"] }],
  ["extra_hosts: ['a:1', 'b:2']", "extra_hosts: {a: '3'}", { extra_hosts: ["a:1", "b:2", "a=3"] }],
  ["cap_add: [A]", "cap_add: [B, A]", { cap_add: ["A", "B"] }],
  [
    "volumes: ['/a:/b:ro', '/c:/d']",
    "volumes: ['/e:/d/', {type: tmpfs, target: /b}]",
    { volumes: [{ type: "tmpfs", target: "/b" }, "/e:/d/"] },
  ],
  ["devices: ['/a:/b']", "devices: ['/c:/b:r']", { devices: ["/c:/b:r"] }],
  [
    "ports: ['80:80', '81:81']",
    "ports: ['80:80/udp', {target: 81, published: 81}, '127.0.0.1:81:81']",
    {
      ports: ["80:80", { target: 81, published: 81 }, "80:80/udp", "127.0.0.1:81:81"],
    },
  ],
  ["ports: ['80-82:80-82']", "ports: ['81:81']", { ports: ["80:80/tcp", "81:81", "82:82/tcp"] }],
  ["ports: ['8080-8090:80']", "ports: ['80']", { ports: ["8080-8090:80", "80"] }],
  [
    "secrets: [s]",
    "secrets: [{source: s, target: /run/secrets/s}, {source: s, target: t}]",
    {
      secrets: [
        { source: "s", target: "/run/secrets/s" },
        { source: "s", target: "t" },
      ],
    },
  ],
  [
    "logging: {driver: a, options: {x: y}}",
    "logging: {options: {z: y}}",
    { logging: { driver: "a", options: { x: "y", z: "y" } } },
  ],
  ["logging: {driver: a, options: {x: y}}", "logging: {driver: b}", { logging: { driver: "b" } }],
  ["ulimits: {nofile: {soft: 1, hard: 2}}", "ulimits: {nofile: 3}", { ulimits: { nofile: 3 } }],
  ["x-a: {b: 1}", "x-a: {c: 1}", { "x-a": { c: 1 } }],
  [
    "x-orch: {disk: 1g}",
    "x-orch: {partition: at-most-one}",
    { "x-orch": { disk: "1g", partition: "at-most-one" } },
  ],
  [
    "ports: ['80'], labels: {a: 1, b: 2}",
    "ports: !reset [], labels: {a: !reset null}",
    { labels: { b: "2" } },
  ],
  ["dns: [a]", "dns: !override [b]", { dns: ["b"] }],
  ["x-orch: {domain: a.example}", "x-orch: {domain: !reset null}", { "x-orch": {} }],
  ["image: a", "hostname: !override x, dns: !reset null", { image: "a", hostname: "x" }],
])("{%s} and {%s}", (first, second, expected) => {
  expect(merged(first, second)).toEqual(expected);
});

test("after !reset, a further file can set the key again", () => {
  const folder = {
    "a.yaml": "services: {web: {labels: {a: 1}, dns: [a]}}",
    "b.yaml": "services: {web: {labels: !reset {}, dns: !override [b]}}",
    "c.yaml": "services: {web: {labels: {c: 1}, dns: [c]}}",
  };
  const web = loadedWeb(folder, {}, ["a.yaml", "b.yaml", "c.yaml"]);
  expect(web).toEqual({ labels: { c: "1" }, dns: ["b", "c"] });
});

test("in one file, too, a later item replaces the same one", () => {
  const service =
    "environment: [A=, A], ports: [80, '80'], volumes: ['/a', 'b:/a/'], labels: [a=1, a=2]";
  expect(loadedWeb({ "compose.yaml": `services: {web: {${service}}}` })).toEqual({
    environment: { A: null },
    ports: ["80"],
    volumes: ["b:/a/"],
    labels: { a: "2" },
  });
});

test("the YAML documents of a file are merged like files", () => {
  const text = "services: {web: {image: a, labels: [a]}}\n---\nservices: {web: {labels: [b]}}";
  expect(loadedWeb({ "compose.yaml": text })).toEqual({ image: "a", labels: { a: null, b: null } });
});
