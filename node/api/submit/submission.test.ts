import * as fc from "fast-check";
import { expect, test } from "vitest";
import { documentData } from "../../../compose/document/data.ts";
import { OrchError } from "../../../lib/errors.ts";
import type { Fault } from "../../../lib/errors.ts";
import { jobSpecSchema } from "../../../state/schemas/jobs/job.ts";
import { loadFolder } from "../../../test/fixtures/document.ts";
import { submissionOf } from "./submission.ts";
import { submissionSchema } from "../../../contract/jobs/submission.ts";

const COMPOSE = "name: shop\nservices:\n  web:\n    image: nginx\n";

test("the name in the URL comes before the name in the file and the default", () => {
  expect(submissionOf("other", { compose: COMPOSE }).spec.name).toBe("other");
  expect(submissionOf(null, { compose: COMPOSE, defaultName: "folder" }).spec.name).toBe("shop");
  const nameless = { compose: "services:\n  web:\n    image: nginx\n", defaultName: "folder" };
  expect(submissionOf(null, nameless).spec.name).toBe("folder");
});

test("batch work with deploy obeys restart: no", () => {
  const compose = "services: {work: {image: a, restart: 'no', deploy: {mode: replicated-job}}}";
  const { spec, warnings } = submissionOf("a", { compose });
  expect(spec.services[0]?.restart.condition).toBe("none");
  expect(warnings).toEqual([]);
});

test("variables get their values from the body", () => {
  const compose = "services:\n  web:\n    image: nginx:${TAG}\n";
  const { spec } = submissionOf("a", { compose, environment: { TAG: "1.2" } });
  expect(spec.services[0]?.image).toBe("nginx:1.2");
});

test("every problem of a file is listed with line and column", () => {
  const compose = "services:\n  web:\n    image: nginx\n    buld: .\n    replica: 2\n";
  const reason = refusalOf(() => submissionOf("a", { compose, file: "my.yaml" }));
  expect(reason?.code).toBe("invalid");
  expect(reason?.message).toContain("my.yaml:4:5");
  expect(reason?.details["problems"]).toMatchObject([
    { line: 4, column: 5 },
    { line: 5, column: 5 },
  ]);
});

test("a document that the CLI made of several files is read like a file", () => {
  const folder = {
    "compose.yaml": "include: [part.yaml]\nservices: {web: {image: a, env_file: web.env}}",
    "part.yaml": "services: {db: {image: b, replica: 2}}",
    "web.env": "A=1",
  };
  const { document } = loadFolder(folder);
  if (document === null) throw new Error("no document");
  const submission = {
    document: documentData(document),
    defaultName: "shop",
    file: "compose.yaml",
  };
  expect(submissionSchema.parse(submission)).toEqual(submission);
  const reason = refusalOf(() => submissionOf(null, submission));
  expect(reason?.message).toContain("part.yaml:1:27: services.db.replica: unknown key");
  const good = loadFolder({ ...folder, "part.yaml": "services: {db: {image: b}}" }).document;
  if (good === null) throw new Error("no document");
  const { spec } = submissionOf(null, { ...submission, document: documentData(good) });
  expect(spec.services).toMatchObject([{ environment: { A: "1" } }, { image: "b" }]);
});

test("a document that is not valid is refused", () => {
  const reason = refusalOf(() => submissionOf("a", { document: { files: [], root: [1] } }));
  expect(reason?.message).toBe("The document is not valid: a value is not an object");
});

test.each([
  ["services: {web: {image: a, env_file: web.env}}", "the file came without its folder"],
  ["services: {web: {image: a, env_file: /web.env}}", "a node cannot read the files"],
  ["services: {web: {image: a, extends: {file: /b.yaml, service: b}}}", "a node cannot read"],
  ["include: [/b.yaml]\nservices: {web: {image: a}}", "a node cannot read"],
])("the text %j is refused, because it needs another file", (compose, expected) => {
  expect(refusalOf(() => submissionOf("a", { compose }))?.message).toContain(expected);
});

/**
 * Returns the fault that `work` throws, or null if it throws nothing. Other errors fail the test.
 */
function refusalOf(work: () => unknown): Fault | null {
  try {
    work();
    return null;
  } catch (error) {
    if (error instanceof OrchError) return error.fault;
    throw error;
  }
}

test("the spec that a Compose file becomes is accepted as a spec", () => {
  const compose = `
services:
  web:
    image: nginx
    command: ["a", ""]
    ports: ["8080:80", "53/udp"]
    volumes: ["cache:/cache", "/etc:/host:ro"]
    environment: { A: "1" }
    deploy:
      replicas: 3
      placement: { constraints: ["node.labels.disk == ssd"] }
volumes:
  cache: {}
`;
  const { spec } = submissionOf("shop", { compose });
  expect(submissionSchema.parse({ spec })).toEqual({ spec });
});

const good = submissionOf("shop", { compose: COMPOSE }).spec;
const [web] = good.services;

test.each([
  ["nothing", {}],
  ["both", { compose: COMPOSE, spec: good }],
  ["an unknown member", { compose: COMPOSE, nmae: "x" }],
  ["a list", []],
  ["a bad name", { spec: { ...good, name: "A.b" } }],
  ["no services", { spec: { ...good, services: [] } }],
  ["a service twice", { spec: { ...good, services: [web, web] } }],
  ["half a replica", { spec: { ...good, services: [{ ...web, replicas: 1.5 }] } }],
  ["too many replicas", { spec: { ...good, services: [{ ...web, replicas: 1e9 }] } }],
  ["neither image nor command", { spec: { ...good, services: [{ ...web, image: null }] } }],
  ["an unsafe number", { spec: { ...good, services: [{ ...web, stopGraceMs: 1e300 }] } }],
])("%s is refused", (_what, body) => {
  expect(submissionSchema.safeParse(body).success).toBe(false);
});

test("every body is accepted or refused with a fault", async () => {
  await fc.assert(
    fc.property(
      fc.oneof(
        fc.jsonValue(),
        fc.record({ compose: fc.string() }),
        fc.record({ compose: fc.constant(COMPOSE), environment: fc.jsonValue() }),
        fc.record({ spec: fc.jsonValue() }),
        fc.record({ spec: fc.record({ name: fc.constant("a"), services: fc.jsonValue() }) }),
      ),
      (body) => {
        const parsed = submissionSchema.safeParse(body);
        const reason = parsed.success ? refusalOf(() => submissionOf("a", parsed.data)) : null;
        expect(["invalid", "too-large", undefined]).toContain(reason?.code);
      },
    ),
  );
});

test("a spec in the form of the first release is completed", () => {
  const mount = { target: "/data", readOnly: false };
  const old = {
    name: "web",
    type: "service",
    image: "nginx",
    driver: null,
    entrypoint: null,
    command: null,
    environment: {},
    workingDir: null,
    ports: [{ container: 80, host: 8080, protocol: "tcp" }],
    volumes: [
      { kind: "named", name: "data", ...mount },
      { kind: "bind", source: "/srv", ...mount, target: "/srv" },
      { kind: "tmpfs", target: "/tmp", sizeMib: null },
    ],
    replicas: 1,
    reservations: { cpuMilli: 100, memoryMib: 64, diskMib: 0 },
    limits: { cpuMilli: null, memoryMib: null },
    restart: { condition: "any", delayMs: 5000, maxAttempts: null, windowMs: 5000 },
    constraints: [{ attribute: "node.labels.zone", operator: "==", value: "eu" }],
    stopGraceMs: 10_000,
  };
  const sent = (...services: object[]): object => ({ spec: { name: old.name, services } });
  const { spec } = submissionSchema.parse(sent(old));
  expect(spec?.services).toMatchObject([old]);
  // The state gets the same bytes as from a client that sends every field.
  expect(JSON.stringify(jobSpecSchema.parse(spec))).toBe(JSON.stringify(spec));
  expect(submissionSchema.safeParse(sent({ ...old, driver: "process" })).success).toBe(false);
  expect(submissionSchema.safeParse(sent({ ...old, unknown: 1 })).success).toBe(false);
  expect(submissionSchema.safeParse(sent(old, old)).success).toBe(false);
});

test("a spec with a wrong cron expression is refused", () => {
  const compose = `${COMPOSE}    x-orch: { type: batch, schedule: "0 3 * * *" }\n`;
  const sent = JSON.stringify({ spec: submissionOf(null, { compose }).spec });
  const wrong = submissionSchema.parse(JSON.parse(sent.replace("0 3 *", "0 33 *")));
  expect(() => submissionOf(null, wrong)).toThrow(
    "The body is not valid: spec: must have valid cron expressions and time zones",
  );
});
