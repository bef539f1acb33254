import { expect, test } from "vitest";
import { present } from "../../lib/assert.ts";
import { parseText } from "../../test/fixtures/compose.ts";
import { hasSameTasks } from "../services/service-change.ts";
import { CONFLICT_HINT, dueSeeds, laterUsers } from "./seeds.ts";
import { volumeKey } from "./volume.ts";

const PATH = "/var/lib/orch-data/shop/data";
const HASH = `'sha256:${"a".repeat(64)}'`;

function parsed(path: string): ReturnType<typeof parseText> {
  const seed = `{source: ./data, path: ${path}, content: ${HASH}, fingerprint: ${HASH}}`;
  return parseText(
    `services: {db: {image: a, volumes: ['${PATH}/db:/db'], x-orch: {seeds: [${seed}]}}}`,
  );
}

const outcome = parsed(PATH);
const spec = present(outcome.kind === "parsed" ? outcome.spec.services[0] : null, "it is valid");

test.each([
  [`${PATH}2`, 1],
  [PATH, 0],
  [`${PATH}/db`, 0],
])("after a task has used %s, %i seeds are due", (used, count) => {
  const key = volumeKey(`shop:${used}`, 1);
  expect(dueSeeds({ job: "shop", spec }, (each) => ({ isUsed: each === key }))).toHaveLength(count);
});

test("a seed restarts no task, but a new edition does", () => {
  const { seeds = [], ...without } = spec;
  expect(hasSameTasks(spec, without)).toBe(true);
  const edited = seeds.map((seed) => Object.assign({ edition: seed.fingerprint }, seed));
  expect(hasSameTasks(spec, { ...spec, seeds: edited })).toBe(false);
});

test.each(["/etc/../app", "/var/lib/orch-data", `${PATH}/../../..`])(
  "%s can have no seed",
  (path) => {
    expect(parsed(path).kind).toBe("invalid");
  },
);

test("a path outside the home is never filled", () => {
  const seeds = spec.seeds?.map((seed) => Object.assign({}, seed, { path: "/var/lib" }));
  expect(dueSeeds({ job: "shop", spec: { ...spec, seeds } }, () => undefined)).toEqual([]);
});

test.each([
  ["web alone was deployed", "11 21", ["cron"]],
  ["both were deployed", "11 21 22", []],
  ["web alone was deployed, and then neither", "11 22 32 32", ["cron"]],
  ["web was rolled back", "11 22 12", ["cron"]],
  ["both went back to different files", "11 21 33 21", ["cron"]],
  ["the history is too short", "21", ["web", "cron"]],
])("if %s, %s, these yield to the other service: %j", (_, history, expected) => {
  const [names, seed] = [["web", "cron"], present(spec.seeds?.[0], "it has one")];
  const versions = history.split(" ").map((digits) => ({
    services: names.map((name, i) => ({
      ...spec,
      name,
      seeds: [{ ...seed, fingerprint: digits.charAt(i) }],
    })),
  }));
  const yielding = present(versions.at(-1), "there is one").services.filter(({ name, seeds }) =>
    seeds.some((each) => laterUsers(name, each, versions).length > 0),
  );
  expect(yielding.map(({ name }) => name)).toEqual(expected);
});

test("the hint for a conflict says that a merged file needs --overwrite", () => {
  expect(CONFLICT_HINT).toMatch(/merges both versions[^.]* --overwrite\./);
});
