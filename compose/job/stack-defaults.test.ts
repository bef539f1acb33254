import { expect, test } from "vitest";
import { parseText, warningsOf } from "../../test/fixtures/compose.ts";

const STACKED = "page: {image: a, deploy: {replicas: 2}}";

test("one warning names the services of a stack that would restart only under Swarm", () => {
  expect(warningsOf(`services: {${STACKED}, loop: {image: a}, tick: {image: a}}`)).toEqual([
    expect.stringMatching(/services\.loop: .*loop and tick will stay down after exit code 0/),
  ]);
});

test.each([
  "page: {image: a, restart: always, deploy: {resources: {limits: {cpus: 1}}}}, loop: {image: a}",
  `${STACKED}, loop: {image: a, restart: on-failure}`,
  `${STACKED}, loop: {image: a, x-orch: {type: batch}}`,
  "once: {image: a}, page: {image: a, deploy: {replicas: 2}, depends_on: {once: {condition: service_completed_successfully}}}",
])("there is no such warning for %s", (services) => {
  expect(warningsOf(`services: {${services}}`)).toEqual([]);
});

const LIMITED = "{resources: {limits: {memory: 64m}}}";

function restarting(condition: string): object {
  return { spec: { services: [{ restart: { condition } }] } };
}

test.each([
  [LIMITED, []],
  ["{}", []],
  ["{replicas: 2}", [expect.stringContaining("once will stay down after any exit")]],
  ["{labels: {a: b}}", [expect.stringContaining("unlike under Docker Swarm")]],
])("restart: no is obeyed beside deploy: %s", (deploy, warnings) => {
  const file = `services: {once: {image: a, restart: "no", deploy: ${deploy}}}`;
  expect(parseText(file)).toMatchObject(restarting("none"));
  expect(warningsOf(file)).toEqual(warnings);
});

test("limits without restart repeat no success, and only a stack is warned of that", () => {
  const limited = `{image: a, deploy: ${LIMITED}}`;
  expect(parseText(`services: {seed: ${limited}}`)).toMatchObject(restarting("on-failure"));
  expect(parseText(`services: {${STACKED}}`)).toMatchObject(restarting("any"));
  expect(warningsOf(`services: {seed: ${limited}, load: ${limited}}`)).toEqual([]);
  expect(warningsOf(`services: {${STACKED}, seed: ${limited}}`)).toEqual([
    expect.stringContaining("seed will stay down after exit code 0"),
  ]);
});
