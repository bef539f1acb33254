import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { isObject } from "../../lib/json.ts";
import { hasSameTasks } from "../../state/services/service-change.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import { parseText } from "../../test/fixtures/compose.ts";
import { clusterWith, KEYS } from "../../test/fixtures/every-key.ts";
import { listedReferences } from "../../test/fixtures/references.ts";
import { referencesOf } from "../../node/api/docker/references.ts";
import { examineSpec, type OldService, readSpec } from "./read.ts";
import type { References } from "./references.ts";
import type { DockerSpec } from "./shape.ts";
import { showSpec, withDefaults } from "./show.ts";
import { TABLE, valueAt, withValue } from "./table.ts";

const NEWEST = 54;
const CONTAINER = "TaskTemplate.ContainerSpec";

function fixture(name: string): string {
  return readFileSync(new URL(`../../test/fixtures/swarm-specs/${name}`, import.meta.url), "utf8");
}

/** The request of a real client, and the spec that a real Swarm has then shown. */
interface Recorded {
  readonly client: string;
  readonly isUpdate: boolean;
  readonly request: DockerSpec;
  readonly answer: DockerSpec;
}

const RECORDED = fixture("recorded.jsonl")
  .trim()
  .split("\n")
  .map((line): Recorded => JSON.parse(line));

const thing = (name: string): { id: string; name: string } => ({ id: `id-of-${name}`, name });
const THINGS: References = {
  ...listedReferences(
    [
      ...["spec-net", "spec_default", "host", "bridge"].map(thing),
      { ...thing("spec_back"), settings: { isInternal: true } },
    ],
    { config: [thing("spec-conf")], secret: [thing("spec-key")] },
  ),
  roles: () => ["manager"],
};

function unspelled({ spelling: _spelling, ...service }: ServiceSpec): ServiceSpec {
  return service;
}

/** Leaves out the rules of rollouts that the client has not set, because orch has its own. */
function withoutOwnDefaults(spec: DockerSpec, request: DockerSpec): unknown {
  return ["UpdateConfig", "RollbackConfig"]
    .flatMap((config) => [`${config}.Order`, `${config}.FailureAction`])
    .filter((path) => !valueAt(request, path) && valueAt(spec, path) !== undefined)
    .reduce<unknown>((all, path) => withValue(all, path, "default"), spec);
}

test("real clients read back what Swarm shows, and the same request again changes nothing", () => {
  let old: OldService | null = null;
  for (const { client, isUpdate, request, answer } of RECORDED) {
    const { job, service } = readSpec(THINGS, request, isUpdate ? old : null);
    old = { job, spec: service, minor: 41 };
    const shown = showSpec(THINGS, job, service);
    const [ours, theirs] = [shown, answer].map(
      (spec) => `${client} ${JSON.stringify(withoutOwnDefaults(spec, request), null, 1)}`,
    );
    expect(ours).toBe(theirs);
    for (const again of [request, shown])
      expect(readSpec(THINGS, again, old).service).toStrictEqual(service);
    expect(service.spelling ?? "").not.toContain("id-of-");
  }
});

/** Clients sort ports and mounts, and add a label with the image. */
function comparable({ labels = {}, ports, volumes, ...service }: ServiceSpec): object {
  const { "com.docker.stack.image": _, ...own } = labels;
  return {
    ...service,
    spelling: null,
    labels: own,
    ports: new Set(ports),
    volumes: new Set(volumes),
  };
}

test("a stack file gives the same services through each CLI as through the Compose reader", () => {
  const parsed = parseText(`name: spec\n${fixture("stack.yml")}`);
  const services = parsed.kind === "parsed" ? parsed.spec.services : [];
  const requests = RECORDED.filter(({ request }) => request.Name.startsWith("spec_"));
  expect(requests).toHaveLength(9);
  for (const { request } of requests) {
    const { job, service } = readSpec(THINGS, request, null);
    const spec = present(
      services.find(({ name }) => name === service.name),
      "the file has it",
    );
    expect(comparable(service)).toEqual(comparable(spec));
    const deployed = readSpec(THINGS, request, { job, spec, minor: NEWEST }).service;
    expect(hasSameTasks(spec, deployed)).toBe(true);
    // Docker's client does not send `x-orch`.
    const routes = [{ domain: "a.example", path: "/", port: 80 }];
    const routed = { job, spec: { ...spec, routes }, minor: NEWEST };
    expect(readSpec(THINGS, request, routed).service.routes).toEqual(routes);
  }
});

const NOT_IN_41 =
  /^(?:StartInterval|Seccomp|AppArmor|NoNewPrivileges|OomScoreAdj|SwapBytes|MemorySwappiness|Subpath|ImageOptions|ReadOnly\w+)$/;
const SORTED = /^(?:Env|Mounts|Ports|Networks|Secrets|Configs|Constraints|Hosts|Ulimits|Groups)$/;

/** What a CLI of API 1.41 may send back. */
function throughOldCli(spec: DockerSpec): unknown {
  return JSON.parse(JSON.stringify(spec), (key, value: unknown) => {
    if (NOT_IN_41.test(key)) return undefined;
    if (key === "Image" && typeof value === "string") return `${value}:latest`;
    if (key === "ContainerSpec" && isObject(value))
      return { DNSConfig: {}, Privileges: {}, ...value };
    if (key === "Resources" && isObject(value)) return { Limits: {}, Reservations: {}, ...value };
    return SORTED.test(key) && Array.isArray(value) ? value.toReversed() : value;
  });
}

type Change = readonly [path: string, value: unknown, effect: (old: ServiceSpec) => object];

/** A value for a list is added to the list. */
const CHANGES: readonly Change[] = [
  ["Labels.constructor", "a", ({ labels }) => ({ labels: { ...labels, constructor: "a" } })],
  ["TaskTemplate.ForceUpdate", 1, () => ({ forceUpdate: 1 })],
  [
    "TaskTemplate.Resources.Reservations.NanoCPUs",
    1e6,
    ({ reservations }) => ({ reservations: { ...reservations, cpuMilli: 1 } }),
  ],
  [`${CONTAINER}.User`, "new", ({ options }) => ({ options: { ...options, user: "new" } })],
  [`${CONTAINER}.Env`, ["Z=1"], ({ environment }) => ({ environment: { ...environment, Z: "1" } })],
  [
    `${CONTAINER}.Mounts`,
    [{ Type: "tmpfs", Target: "/new" }],
    ({ volumes }) => ({ volumes: [...volumes, { kind: "tmpfs", target: "/new", sizeMib: null }] }),
  ],
  [
    "EndpointSpec.Ports",
    [{ TargetPort: 1, PublishMode: "host" }],
    ({ ports }) => ({
      ports: [...ports, { container: 1, host: null, protocol: "tcp", mode: "host" }],
    }),
  ],
];

function expectKept(references: References, spec: ServiceSpec, changes: readonly Change[]): void {
  const read = (body: unknown, minor = NEWEST): ServiceSpec =>
    readSpec(references, body, { job: "a", spec, minor }).service;
  const shown = showSpec(references, "a", spec);
  expect(read(shown)).toEqual(spec);
  expect(unspelled(read(throughOldCli(shown), 41))).toEqual(spec);
  expect(hasSameTasks(read(withDefaults(shown, spec)), spec)).toBe(true);
  for (const [path, value, effect] of changes) {
    const whole = Array.isArray(value) ? [valueAt(shown, path) ?? [], value].flat() : value;
    expect(unspelled(read(withValue(shown, path, whole)))).toEqual({ ...spec, ...effect(spec) });
  }
}

test("an update of any service from a Compose file changes only what the client has changed", async () => {
  const keys = fc.tuple(...KEYS.map((row) => fc.subarray([...row], { maxLength: 1 })));
  await fc.assert(
    fc.property(keys, (chosen) => {
      const { state } = clusterWith(chosen.flat(), "a=b c");
      const web = state.jobs.get("a")?.spec.services.find(({ name }) => name === "web");
      expect(web).toBeDefined();
      expectKept(referencesOf(state), present(web, "the file has it"), CHANGES);
    }),
    { numRuns: 12 },
  );
});

test("processes, schedules, GPUs and the socket of the cluster survive an update", () => {
  const { state } = clusterWith([], "a");
  const services = state.jobs.get("a")?.spec.services ?? [];
  expect(services.length).toBeGreaterThan(5);
  for (const spec of services) expectKept(referencesOf(state), spec, CHANGES.slice(0, 2));
});

const anyCreation = fc.constantFrom(...RECORDED.map(({ request }) => request));

test("a foreign or broken spelling never changes the meaning of what is shown", async () => {
  const foreign = anyCreation.map((request) => readSpec(THINGS, request, null).service.spelling);
  const whole = anyCreation.map((request) => JSON.stringify(request));
  await fc.assert(
    fc.property(anyCreation, fc.oneof(foreign, whole, fc.json(), fc.string()), (request, text) => {
      const { job, service } = readSpec(THINGS, request, null);
      const spec = unspelled(service);
      const shown = showSpec(THINGS, job, { ...spec, spelling: text });
      expect(unspelled(readSpec(THINGS, shown, { job, spec, minor: NEWEST }).service)).toEqual(
        spec,
      );
    }),
    { numRuns: 20 },
  );
});

function pathsIn(value: unknown, path: string): readonly string[] {
  const entries = isObject(value) ? Object.entries(value) : [];
  return [path, ...entries.flatMap(([key, inner]) => pathsIn(inner, `${path}.${key}`))];
}

test("any value in any field is refused, or gives a service that can be shown and read again", async () => {
  const odd = fc.constantFrom<unknown>(-1, 0, 1, 2 ** 63, "", "\0", [""], ["="], [{}], {}, null);
  await fc.assert(
    fc.property(anyCreation, fc.nat(), fc.oneof(odd, fc.jsonValue()), (request, index, value) => {
      const paths = TABLE.flatMap(({ path }) => pathsIn(valueAt(request, path), path));
      const read = examineSpec(
        THINGS,
        withValue(request, paths[index % paths.length] ?? "", value),
        null,
      );
      if (read.kind === "refused") return;
      const { job, service: spec } = read;
      expect(
        readSpec(THINGS, showSpec(THINGS, job, spec), { job, spec, minor: NEWEST }).service,
      ).toEqual(spec);
    }),
    { numRuns: 60 },
  );
});
