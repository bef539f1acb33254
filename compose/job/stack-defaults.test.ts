import { expect, test } from "vitest";
import { warningsOf } from "../../test/fixtures/compose.ts";

const STACKED = "page: {image: a, deploy: {replicas: 2}}";

test("one warning names the services of a stack that would restart only under Swarm", () => {
  expect(warningsOf(`services: {${STACKED}, loop: {image: a}, tick: {image: a}}`)).toEqual([
    expect.stringMatching(/services\.loop: .*loop and tick will stay down after exit code 0/),
  ]);
});

test.each([
  "page: {image: a, deploy: {resources: {limits: {cpus: 1}}}}, loop: {image: a}",
  `${STACKED}, loop: {image: a, restart: on-failure}`,
  `${STACKED}, loop: {image: a, x-orch: {type: batch}}`,
  "once: {image: a}, page: {image: a, deploy: {replicas: 2}, depends_on: {once: {condition: service_completed_successfully}}}",
])("there is no such warning for %s", (services) => {
  expect(warningsOf(`services: {${services}}`)).toEqual([]);
});
