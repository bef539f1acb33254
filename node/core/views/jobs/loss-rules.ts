import { dataGroups } from "../../../../state/data/groups.ts";
import { replacementDelayMs } from "../../../../state/nodes/lease.ts";
import { isGlobal } from "../../../../state/services/slots.ts";
import { startsOnce } from "../../../../state/tasks/one-start.ts";
import { isOnceStep } from "../../../../state/jobs/second-starts.ts";
import type { JobSpec, ServiceSpec } from "../../../../state/spec.ts";
import type { LossRuleView } from "../../../../contract/jobs/jobs.ts";

/** Returns a function that says what happens to a service's task if its node is lost. */
export function lossRules(job: JobSpec): (service: ServiceSpec) => LossRuleView {
  const groups = dataGroups(job);
  return (service) => {
    if (isGlobal(service) || startsOnce(service) || isOnceStep(job, service))
      return { rule: "not-replaced", afterMs: 0 };
    if (service.startsEmptyAfterMs !== undefined)
      return { rule: "starts-empty", afterMs: service.startsEmptyAfterMs };
    if ((groups.get(service.name)?.mounts.length ?? 0) > 0)
      return { rule: "waits-for-data", afterMs: 0 };
    const { partition, stopGraceMs, replaceAfterMs = 0 } = service;
    const leaseMs = partition === "at-most-one" ? replacementDelayMs(stopGraceMs) : 0;
    return { rule: "moves", afterMs: Math.max(leaseMs, replaceAfterMs) };
  };
}
