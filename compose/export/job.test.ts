import * as fc from "fast-check";
import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { jobSpecView } from "../../node/core/views/jobs/job.ts";
import { serviceSchema } from "../../state/schemas/services/service.ts";
import { clusterWith, KEYS, run, SECRET } from "../../test/fixtures/every-key.ts";
import { type JsonSchema, jsonSchemaOf } from "../../test/fixtures/from-schema.ts";
import { exportJob } from "./job.ts";

/** Runs a file and then its export, which must change nothing. Returns the job's services. */
function roundTrip(keys: readonly string[], text: string): unknown {
  const cluster = clusterWith(keys, text);
  const data = Buffer.from(SECRET).toString("base64url");
  const view = jobSpecView(cluster.state, present(cluster.state.jobs.get("a"), "the job exists"));
  const exported = exportJob(view.spec, view.configs);
  for (const secret of [SECRET, data])
    expect(exported + JSON.stringify(view)).not.toContain(secret);
  const outcome = run(cluster, { "compose.yaml": exported }, "b");
  expect(cluster.state.jobs.get("a")?.spec).toEqual(view.spec);
  expect(outcome).toMatchObject({ changed: false });
  return view.spec.services;
}

/** Pieces that mean something to YAML or to Compose. */
const PIECES = [
  ..."$ ${A} 022 1_000 0b1 1e3 yes null true ~ << # : - ' \" \\ a é 😀".split(" "),
  " ",
  "\n",
  "a\n",
  "\r",
  "\t",
  "\u001b",
  "\u0085",
  "\u2028",
  "\ufeff",
];

test("running the export of any job changes nothing, and the export has no secret", async () => {
  const keys = fc.tuple(...KEYS.map((row) => fc.subarray([...row], { maxLength: 1 })));
  const text = fc.string({ unit: fc.constantFrom(...PIECES), maxLength: 4 });
  await fc.assert(
    fc.property(keys, text, (chosen, each) => {
      expect(roundTrip(chosen.flat(), each)).toContainEqual(
        expect.objectContaining({ name: "web" }),
      );
    }),
    { numRuns: 60 },
  );
});

/** The paths of all fields that a schema has. */
function fieldsOf({
  properties = {},
  items,
  anyOf = [],
  oneOf = [],
}: JsonSchema): readonly string[] {
  const inner = (part: JsonSchema["items"]): readonly string[] =>
    typeof part === "object" && !Array.isArray(part) ? fieldsOf(part) : [];
  const own = Object.entries(properties).flatMap(([name, part]) => [
    name,
    ...inner(part).map((path) => `${name}.${path}`),
  ]);
  return [...own, ...[items, ...anyOf, ...oneOf].flatMap(inner)];
}

/** The paths of all fields that have a value. */
function setFields(value: unknown): readonly string[] {
  if (Array.isArray(value)) return value.flatMap(setFields);
  if (typeof value !== "object" || value === null) return [];
  return Object.entries(value).flatMap(([name, part]) =>
    part === null ? [] : [name, ...setFields(part).map((path) => `${name}.${path}`)],
  );
}

test("every field of a service has an example above, and is exported", () => {
  const set = new Set(KEYS.flat().flatMap((keys) => setFields(roundTrip([keys], "a: $b\n  c\n"))));
  // The cluster sets these, so no file has them.
  for (const path of [
    "forceUpdate",
    "architectures",
    "spelling",
    "overlay",
    "overlay.address",
    "overlay.ports",
    ...["", ".host", ".container", ".protocol"].map((part) => `overlay.morePorts${part}`),
    "ports.isWildcard",
    "oneOff",
    "oneOff.job",
    "oneOff.service",
  ])
    set.add(path);
  expect(fieldsOf(jsonSchemaOf(serviceSchema)).filter((path) => !set.has(path))).toEqual([]);
});
