import { expect, test } from "vitest";
import { problemsOf, webFile, webOf } from "../../test/fixtures/compose.ts";

test.each([
  ["deploy: {mode: global}", "system", "any", null],
  ["deploy: {mode: replicated-job}", "batch", "on-failure", 6],
  [
    "deploy: {mode: global-job, restart_policy: {condition: any}}",
    "system-batch",
    "on-failure",
    null,
  ],
  ["restart: 'no'\ndeploy: {mode: replicated-job}", "batch", "none", null],
  ["restart: 'no'\ndeploy: {mode: global-job}", "system-batch", "none", null],
  ["restart: 'no'\ndeploy: {replicas: 2}\nx-orch: {type: batch}", "batch", "none", null],
  ["restart: 'no'\ndeploy: {replicas: 2}\nx-orch: {schedule: '@daily'}", "batch", "none", null],
  ["x-orch: {type: batch, retries: 0}", "batch", "none", null],
  ["x-orch: {schedule: '@daily'}", "batch", "none", null],
  ["x-orch: {type: system, schedule: '@daily', retries: 2}", "system-batch", "on-failure", 2],
])("%s", (body, type, condition, maxAttempts) => {
  expect(webOf(`image: a\n${body}`)).toMatchObject({ type, restart: { condition, maxAttempts } });
});

test.each([
  ["deploy: {mode: global, replicas: 2}", "cannot have a number of replicas"],
  ["deploy: {mode: global}\nx-orch: {type: batch}", "differs from deploy.mode"],
  ["x-orch: {deadline: 1m}", "only for a service that completes"],
  ["x-orch: {schedule: daily}", "not a cron expression"],
  ["x-orch: {schedule: {cron: '@daily', time_zone: Mars}}", "not a time zone"],
  ["volumes: [data:/d]\nx-orch: {schedule: {cron: '@daily', overlap: allow}}", "cannot overlap"],
])("%s is refused", (body, words) => {
  expect(problemsOf(webFile(`image: a\n${body}`)).join()).toContain(words);
});
