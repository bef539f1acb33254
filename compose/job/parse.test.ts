import { expect, test } from "vitest";
import { parseText, problemsOf, warningsOf, webFile, webOf } from "../../test/fixtures/compose.ts";
import { parseCompose } from "./parse.ts";

test("a service with only an image gets all defaults", () => {
  expect(parseText("services: {web: {image: nginx}}")).toEqual({
    kind: "parsed",
    hasName: false,
    contents: [],
    warnings: [],
    spec: {
      name: "myshop",
      services: [
        {
          name: "web",
          type: "service",
          image: "nginx",
          driver: null,
          entrypoint: null,
          command: null,
          environment: {},
          workingDir: null,
          ports: [],
          volumes: [],
          files: [],
          replicas: 1,
          reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 },
          limits: { cpuMilli: null, memoryMib: null },
          restart: { condition: "on-failure", delayMs: 5000, maxAttempts: null, windowMs: 5000 },
          constraints: [],
          stopGraceMs: 10_000,
          options: {},
          partition: "at-least-one",
          health: null,
          dependsOn: [],
        },
      ],
    },
  });
});

test("the job's name comes from the file, or else from the default in a valid form", () => {
  const named = parseText("name: shop_2\nservices: {web: {image: a}}");
  expect(named).toMatchObject({ spec: { name: "shop_2" } });
  const capitals = parseText("name: My-Shop\nservices: {web: {image: a}}");
  expect(capitals).toMatchObject({ spec: { name: "my-shop" }, hasName: true });
  expect(problemsOf("name: ...\nservices: {web: {image: a}}")).toEqual([
    '1:7 name: "..." has no letter or digit',
  ]);
  const unnamed = parseCompose("services: {web: {image: a}}", {
    file: "-",
    defaultName: "..",
    environment: {},
  });
  expect(unnamed).toMatchObject({
    kind: "invalid",
    problems: [{ message: "the job has no name, and none could be guessed" }],
  });
});

const tcp = (container: number, host: number | null): object => ({
  container,
  host,
  protocol: "tcp",
});
const restart = { condition: "any", delayMs: 5000, maxAttempts: null, windowMs: 5000 };

// Keys of a service, each with the part of the spec that it produces.
const GOOD: readonly (readonly [string, object])[] = [
  ["image: reg.example:5000/team/app:${TAG}", { image: "reg.example:5000/team/app:1.27" }],
  [`image: app@sha256:${"a".repeat(64)}`, { image: `app@sha256:${"a".repeat(64)}` }],
  ["image: a\ncommand: nginx -g 'daemon off;'", { command: ["nginx", "-g", "daemon off;"] }],
  ["image: a\ncommand: [echo, a b, '']", { command: ["echo", "a b", ""] }],
  ["image: a\ncommand: []", { command: [] }],
  ["image: a\ncommand:", { command: null }],
  [
    'image: a\nentrypoint: sh -c "echo $$HOME $HOME"',
    { entrypoint: ["sh", "-c", "echo $HOME /home/u"] },
  ],
  [
    "image: a\nenvironment: {B: 1, A: x, C: true, D: '', E: 1.5}",
    { environment: { A: "x", B: "1", C: "true", D: "", E: "1.5" } },
  ],
  ["image: a\nenvironment: {TAG: , NOPE: }", { environment: { TAG: "1.27" } }],
  [
    "image: a\nenvironment: [A=b=c, TAG, NOPE, constructor, EMPTY]",
    { environment: { A: "b=c", EMPTY: "", TAG: "1.27" } },
  ],
  ["image: a\nworking_dir: /srv", { workingDir: "/srv" }],
  [
    "image: a\nports: [80, '81', 8080:82]",
    { ports: [tcp(80, null), tcp(81, null), tcp(82, 8080)] },
  ],
  [
    "image: a\nports:\n- 22:22\n- 53:53/udp",
    { ports: [tcp(22, 22), { container: 53, host: 53, protocol: "udp" }] },
  ],
  ["image: a\nports: [3000-3001:4000-4001]", { ports: [tcp(4000, 3000), tcp(4001, 3001)] }],
  [
    "image: a\nports: [53:53/tcp, 53:53/udp]",
    { ports: [tcp(53, 53), { container: 53, host: 53, protocol: "udp" }] },
  ],
  [
    "image: a\nports: [{target: 80, published: '8080', mode: host}, {target: 9, protocol: udp}]",
    {
      ports: [
        { ...tcp(80, 8080), mode: "host" },
        { container: 9, host: null, protocol: "udp" },
      ],
    },
  ],
  [
    "image: a\nvolumes: ['data:/d:ro', '/etc/x:/x']",
    {
      volumes: [
        { kind: "named", name: "data", target: "/d", readOnly: true },
        { kind: "bind", source: "/etc/x", target: "/x", readOnly: false },
      ],
    },
  ],
  [
    "image: a\nvolumes:\n- {type: volume, source: data, target: /d}\n- {type: bind, source: /s, target: /b, read_only: '${FLAG}'}\n- {type: tmpfs, target: /t, tmpfs: {size: 1048577}}\n- {type: tmpfs, target: /u}",
    {
      volumes: [
        { kind: "named", name: "data", target: "/d", readOnly: false },
        { kind: "bind", source: "/s", target: "/b", readOnly: true },
        { kind: "tmpfs", target: "/t", sizeMib: 2 },
        { kind: "tmpfs", target: "/u", sizeMib: null },
      ],
    },
  ],
  ["image: a\ndeploy: {replicas: 1}", { restart }],
  ["image: a\nrestart: always", { restart }],
  [
    "image: a\ndeploy: {replicas: 2}\nrestart: on-failure",
    {
      restart: { ...restart, condition: "on-failure" },
    },
  ],
  ["image: a\nrestart: no", { restart: { ...restart, condition: "none" } }],
  ["image: a\nrestart: 'no'", { restart: { ...restart, condition: "none" } }],
  ["image: a\nrestart: unless-stopped", { restart }],
  ["image: a\nrestart: on-failure", { restart: { ...restart, condition: "on-failure" } }],
  [
    "image: a\nrestart: on-failure:3",
    { restart: { ...restart, condition: "on-failure", maxAttempts: 3 } },
  ],
  [
    "image: a\ndeploy: {restart_policy: {condition: none, delay: 500ms, max_attempts: 4, window: 1m30s}}",
    { restart: { condition: "none", delayMs: 500, maxAttempts: 4, windowMs: 90_000 } },
  ],
  ["image: a\ndeploy: {restart_policy: {window: 0s, max_attempts: 0}}", { restart }],
  ["image: a\ndeploy: {mode: replicated, replicas: 100000}", { replicas: 100_000 }],
  ["image: a\ndeploy: {replicas: '${COUNT}'}", { replicas: 3 }],
  ["image: a\ndeploy:", { replicas: 1 }],
  [
    "image: a\ndeploy: {resources: {limits: {cpus: '0.5', memory: 50m}}}",
    {
      limits: { cpuMilli: 500, memoryMib: 50 },
      reservations: { cpuMilli: 0, memoryMib: 0, diskMib: 0 },
    },
  ],
  [
    "image: a\ndeploy: {resources: {limits: {memory: 1.5g}, reservations: {cpus: 0.25, memory: 8388608}}}",
    {
      limits: { cpuMilli: null, memoryMib: 1536 },
      reservations: { cpuMilli: 250, memoryMib: 8, diskMib: 0 },
    },
  ],
  [
    "image: a\ndeploy: {placement: {constraints: [node.labels.zone == eu, 'node.hostname!=n 1', node.platform.arch==amd64]}}",
    {
      constraints: [
        { attribute: "node.labels.zone", operator: "==", value: "eu" },
        { attribute: "node.name", operator: "!=", value: "n 1" },
        { attribute: "node.platform.arch", operator: "==", value: "x64" },
      ],
    },
  ],
  ["image: a\nstop_grace_period: 1m", { stopGraceMs: 60_000 }],
  [
    "image: a\nx-orch: {driver: docker, disk: 10g}",
    { driver: "docker", reservations: { diskMib: 10_240 } },
  ],
  ["command: sleep 60", { image: null, driver: "process", command: ["sleep", "60"] }],
  ["image: a\nx-orch: {partition: at-most-one}", { partition: "at-most-one" }],
  ["entrypoint: [sleep]\ncommand: ['60']\nx-orch: {driver: process}", { driver: "process" }],
  ["image: a\nx-mine: {anything: [goes]}", { image: "a" }],
];

test.each(GOOD)("accepts %s", (body, expected) => {
  expect(webOf(body)).toMatchObject(expected);
});

test("deploy.restart_policy takes precedence over restart", () => {
  const web = webOf("image: a\nrestart: always\ndeploy: {restart_policy: {condition: none}}");
  expect(web.restart.condition).toBe("none");
});

test("environment variables are sorted, and only those in the file are passed on", () => {
  const list = webOf("image: a\nenvironment: [B=1, TAG, NOPE, constructor, A=2]").environment;
  const map = webOf("image: a\nenvironment: {TAG: , A: 2, B: '1', toString: }").environment;
  const expected = [
    ["A", "2"],
    ["B", "1"],
    ["TAG", "1.27"],
  ];
  expect(Object.entries(list)).toEqual(expected);
  expect(Object.entries(map)).toEqual(expected);
});

test("a mistyped x-orch is refused, because it may keep a service from running twice", () => {
  const problems = problemsOf(webFile("image: a\nx-orhc: {partition: at-most-one}", ""));
  expect(problems).toEqual(["4:5 services.web.x-orhc: x-orhc is not a key of orch"]);
});

test("warns about ignored keys and guessed values", () => {
  const body = [
    "image: a${NOPE}b${NOPE}",
    "restart: always",
    "command: a && b",
    "environment: {V: 1.10, W: 0755}",
    "deploy: {replicas: 0, restart_policy: {condition: none}}",
  ].join("\n");
  expect(warningsOf(webFile(body, "version: '3'\nx-anchors: {}"))).toEqual([
    "3:12 services.web.image: the variable NOPE is not set, so its value is empty",
    "4:14 services.web.restart: restart is ignored, because deploy.restart_policy takes precedence",
    "5:14 services.web.command: && is passed on as a plain word, because there is no shell",
    "6:22 services.web.environment.V: 1.10 is a number, which becomes 1.1",
    "6:31 services.web.environment.W: 0755 is a number, which becomes 493",
    "7:24 services.web.deploy.replicas: with 0 replicas, the service does not run",
  ]);
});

test("with merge keys, a map's own keys take precedence, then those of the first merged map", () => {
  const text = `
x-a: &a {image: one, command: [a]}
x-b: &b {image: two, command: [b], working_dir: /b}
services:
  web:
    <<: [*a, *b]
    image: three
  job: *a
`;
  expect(parseText(text)).toMatchObject({
    spec: {
      services: [
        { name: "web", image: "three", command: ["a"], workingDir: "/b" },
        { name: "job", image: "one", workingDir: null },
      ],
    },
  });
});

test("a problem in an anchored map has the path of its use and the position of the anchor", () => {
  expect(problemsOf("x-a: &a {image: a, restart: x}\nservices: {one: *a, two: {<<: *a}}")).toEqual([
    '1:29 services.one.restart: must not be "x"',
    '1:29 services.two.restart: must not be "x"',
  ]);
});
