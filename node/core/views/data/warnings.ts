import type { DataWarning, JobView } from "../../../../contract/jobs/jobs.ts";
import { oncePer } from "../../../../lib/once-per.ts";
import { counted, someInWords } from "../../../../lib/words.ts";
import type { ClusterState } from "../../../../state/cluster.ts";
import { dataGroups } from "../../../../state/data/groups.ts";
import {
  settingOf,
  settingTarget,
  snapshotSetting,
  wantsCopies,
} from "../../../../state/data/protection.ts";
import { isIrreplaceable } from "../../../../state/data/path-survey.ts";
import { isEmptying } from "../../../../state/nodes/node-record.ts";
import { hasSameTasks } from "../../../../state/services/service-change.ts";
import type { JobSpec, ServiceSpec } from "../../../../state/spec.ts";
import { anonymousTargets, dataMounts, engineKey } from "../../../../state/tasks/volume.ts";
import { serviceOfStep } from "../../../../state/services/pre-start.ts";
import type { Job } from "../../../../state/jobs/job.ts";
import { isOfReplicas, recordsOfJob } from "../../../../state/job-snapshots/snapshots.ts";
import { shortNameFor } from "./names.ts";
import { emptyPathWarnings } from "./empty-paths.ts";

const groupsOf = oncePer(dataGroups);

/**
 * Says where the data of a job is less safe than its user may think. `planned`: the job, if the
 * state does not have this version yet.
 */
export function dataWarnings(
  state: ClusterState,
  job: JobSpec,
  planned?: Job,
): Pick<JobView, "dataWarnings"> {
  const version = planned ?? state.jobs.get(job.name);
  const all = [
    ...(version === undefined ? [] : emptyPathWarnings(state, version)),
    ...(version === undefined ? [] : mountPointWarnings(state, version)),
    ...(version === undefined ? [] : requirementWarnings(state, version)),
    ...job.services.flatMap((service) => anonymousWarning(state, job, service) ?? []),
    ...settingWarnings(state, job),
  ];
  return all.length === 0 ? {} : { dataWarnings: all };
}

function mountPointWarnings(state: ClusterState, job: Job): readonly DataWarning[] {
  const records = recordsOfJob(state, job).filter(
    (each) => isIrreplaceable(each) && (snapshotSetting(state, each) || wantsCopies(state, each)),
  );
  return Array.from(new Set(records.map(({ name }) => shortNameFor(state, name))), (name) => ({
    code: "mount-point",
    service: null,
    message: `${name} is a mount point or on a network share. It gets no snapshots, no restore or move can replace it, and orch may not notice if it goes back in time`,
    hint: "Keep the data in a folder inside a local disk, and mount that folder.",
  }));
}

/** It reads the job and not the records, so that a plan and a first deployment warn too. */
function* requirementWarnings(state: ClusterState, job: Job): Iterable<DataWarning> {
  const { services } = job.spec;
  if (!services.some(({ protection }) => protection?.some((each) => each.snapshot === "required")))
    return;
  const uses = services.flatMap((service) =>
    service.volumes.map((mount) => {
      const [data] = dataMounts(job.name, { ...service, volumes: [mount] });
      return { job, service, mount, target: settingTarget(mount), name: data?.name };
    }),
  );
  for (const use of uses.filter((each) => each.mount.kind !== "tmpfs" && isOfReplicas(each))) {
    const sharing = uses.filter((each) => each === use || (use.name && each.name === use.name));
    if (sharing.some((each) => settingOf(each)?.snapshot === "required"))
      yield {
        code: "no-snapshot",
        service: use.service.name,
        message: `snapshot: required has no effect on ${use.target} of ${use.service.name}, because snapshots leave out the data of replicas. Updates go on without a snapshot of it`,
        hint: "Run one replica, or remove `required` and rely on backups.",
      };
  }
}

/** Only a container that has run shows which volumes its image declares. */
function anonymousOf(state: ClusterState, job: string, service: ServiceSpec): readonly string[] {
  const task = state
    .tasksOfSlot(job, service.name, 1)
    .findLast(({ anonymous, spec }) => anonymous !== undefined && hasSameTasks(spec, service));
  return task?.anonymous ?? anonymousTargets(service.volumes);
}

function anonymousWarning(
  state: ClusterState,
  job: JobSpec,
  service: ServiceSpec,
): DataWarning | null {
  const { name, type, replicas, partition } = service;
  if (type !== "service" || replicas === 0 || serviceOfStep(name) !== name) return null;
  const targets = anonymousOf(state, job.name, service);
  if (targets.length === 0) return null;
  const settings = targets.flatMap(
    (target) => settingOf({ service, mount: undefined, target }) ?? [],
  );
  const copied = settings.filter(({ copies = 0 }) => copies > 0);
  const group = groupsOf(job).get(name);
  const isRecoveryWanted = (group?.services ?? [service]).some(({ protection = [] }) => {
    const wide = protection.find(({ target }) => target === null);
    return protection.some(
      (each) => (each.recover ?? wide?.recover) && (each.copies ?? wide?.copies ?? 0) > 0,
    );
  });
  if (!isRecoveryWanted || (partition === "at-most-one" && copied.some(({ recover }) => recover)))
    return null;
  return {
    code: "no-recovery",
    service: name,
    message: `${name} has an anonymous volume at ${someInWords(targets)}, which prevents an automatic recovery`,
    hint: "Give the service `partition: at-most-one` in x-orch, and both copies and recover in x-orch.data.",
  };
}

function* settingWarnings(state: ClusterState, { services }: JobSpec): Iterable<DataWarning> {
  const settings = services.flatMap(({ protection = [] }) => protection);
  const most = settings.reduce((count, { copies = 0 }) => Math.max(count, copies), 0);
  const machines = most === 0 ? Infinity : countMachines(state);
  if (machines <= most)
    yield {
      code: "few-machines",
      service: null,
      message: `copies: ${most} needs ${most + 1} machines, but the cluster has ${counted(machines, "machine")} for data, so there will be ${machines > 1 ? "fewer" : "no"} copies`,
      hint: "Add a machine with `orch node add`. The missing copies are then made.",
    };
  const targets = state.backupTargets;
  for (const backup of new Set(settings.flatMap((each) => each.backup || []))) {
    if (backup === true ? targets.size > 0 : targets.has(backup)) continue;
    yield {
      code: "no-backup-target",
      service: null,
      message: `the cluster has no backup target${backup === true ? "" : ` "${backup}"`}, so the data with backup: ${backup} gets no backups`,
      hint: "Add the target with `orch backup add`.",
    };
  }
}

/** Nodes that share an engine are one machine. A node that is down may return, and counts. */
function countMachines(state: ClusterState): number {
  const nodes = [...state.nodes.values()].filter((node) => node.mayWork && !isEmptying(node));
  const engines = nodes.filter(({ engineId }) => engineId !== null).map(engineKey);
  return engines.length === 0 ? nodes.length : new Set(engines).size;
}
