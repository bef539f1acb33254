import { dataGroups } from "../../../../state/data/groups.ts";
import type { DataState } from "../../../../state/data/records.ts";
import { isTied, machineTies, type TieKind, tiesInWords } from "../../../../state/data/ties.ts";
import { nameOfVolume } from "../../../../state/indexes.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { anonymousName } from "../../../../state/tasks/volume.ts";
import { replacementDelayMs } from "../../../../state/nodes/lease.ts";
import { isGlobal } from "../../../../state/services/slots.ts";
import { startsOnce } from "../../../../state/tasks/one-start.ts";
import { isOnceStep } from "../../../../state/jobs/second-starts.ts";
import type { ServiceSpec } from "../../../../state/spec.ts";
import type { LossRuleView } from "../../../../contract/jobs/jobs.ts";
import { mirrors } from "../../../../state/data/protection.ts";

/** Returns a function that says what happens to a service's task if its node is lost. */
export function lossRules(state: DataState, job: Job): (service: ServiceSpec) => LossRuleView {
  const groups = dataGroups(job.spec);
  // Unlike `tiesOf`, this has only the ties that hold at the cluster's feature level.
  const heldBy = (service: ServiceSpec): readonly TieKind[] => {
    const records = state.volumes.where(nameOfVolume, anonymousName(job.name, service.name));
    const ties = state.featureLevel >= 5 ? machineTies(job, service) : [];
    return records.some((each) => isTied(state, each)) ? ["anonymous-volume", ...ties] : ties;
  };
  return (service) => {
    if (isGlobal(service) || startsOnce(service)) return { rule: "not-replaced", afterMs: 0 };
    if (isOnceStep(job.spec, service))
      return { rule: "not-replaced", afterMs: 0, because: "they have no retries" };
    if (service.startsEmptyAfterMs !== undefined)
      return { rule: "starts-empty", afterMs: service.startsEmptyAfterMs };
    const group = groups.get(service.name);
    const isMirrored = (each: ServiceSpec): boolean =>
      each.volumes.some((mount) => mirrors(state, job.name, each, mount));
    if (group?.mounts[0] && group.services.some(isMirrored))
      return { rule: "fails-over", afterMs: 0 };
    if ((group?.mounts.length ?? 0) > 0) return { rule: "waits-for-data", afterMs: 0 };
    const ties = [...new Set((group?.services ?? [service]).flatMap(heldBy))];
    if (ties.length > 0)
      return {
        rule: "waits-for-data",
        afterMs: 0,
        because: `they are tied by ${tiesInWords(ties)}`,
      };
    const { partition, stopGraceMs, replaceAfterMs = 0 } = service;
    const leaseMs = partition === "at-most-one" ? replacementDelayMs(stopGraceMs) : 0;
    return { rule: "moves", afterMs: Math.max(leaseMs, replaceAfterMs) };
  };
}
