import { expect, test } from "vitest";
import { serviceSpec, TestCluster } from "../../test/fixtures/cluster.ts";
import { failureOf } from "./trial.ts";

test.each([
  { what: "waits for its engine", fields: { pause: "order", attempts: 1 }, cause: undefined },
  { what: "runs again after a reboot", fields: { attempts: 2 }, cause: undefined },
  { what: "runs again after an exit", fields: { attempts: 2, exitCode: 0 }, cause: "ended" },
  { what: "waits for a restart", fields: { pause: "restart", attempts: 1 }, cause: "ended" },
] as const)("the failure of a task on trial that $what is $cause", ({ fields, cause }) => {
  const cluster = new TestCluster();
  cluster.admit("a");
  const service = serviceSpec("s");
  cluster.put("j", service);
  cluster.settle();
  const task = { ...cluster.task("j", "s", 1), trial: "alone", ...fields } as const;
  const terms = { service, wait: null, mustLast: true };
  expect(failureOf(task, terms, cluster.now)?.cause).toBe(cause);
});
