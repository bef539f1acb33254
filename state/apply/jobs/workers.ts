import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import type { NodeId } from "../../ids.ts";
import { nodeOfVolume } from "../../indexes.ts";
import { hasSwarmMeaning } from "../../jobs/job.ts";
import { primariesOf } from "../../schemas/services/sidecar.ts";
import { withWorkerDefault } from "../../services/workers.ts";
import type { JobSpec, ServiceSpec } from "../../spec.ts";
import type { Tables } from "../../tables/tables.ts";
import { dataMounts } from "../../tasks/volume.ts";

/** The submitted job, in which a service keeps its right to workers. A take-over there gives it. */
export function withWorkerRights(tables: Tables, put: CommandOf<"job-put">): CommandOf<"job-put"> {
  const { spec, compose } = put;
  if (spec.services.every(({ workers }) => workers !== "excluded")) return put;
  const old = tables.jobs.rows.get(spec.name);
  const isTakenOver =
    compose?.isTakeOver === true && compose.projects.some(({ node }) => isConfined(tables, node));
  const before =
    old === undefined
      ? []
      : withWorkerDefault(old.spec, (each) => isOnWorker(tables, old.name, each)).services;
  const kept = new Set(before.flatMap(({ name, workers }) => (workers === "kept" ? name : [])));
  const services = spec.services.map((service): ServiceSpec =>
    service.workers === "excluded" && (isTakenOver || kept.has(service.name))
      ? { ...service, workers: "kept" }
      : service,
  );
  return { ...put, spec: { ...spec, services } };
}

/** The restored job with the default for workers, which a backup from before level 5 lacks. */
export function withRestoredRights(
  tables: Tables,
  restore: CommandOf<"job-restore">,
): CommandOf<"job-restore"> {
  if (tables.cluster.featureLevel < 5 || hasSwarmMeaning(restore)) return restore;
  const { name } = restore.spec;
  const old = tables.jobs.rows.get(name)?.spec.services;
  // A stopped job is restored only if it is the same, so it decides.
  if (old?.every(({ workers }) => workers !== "excluded" && workers !== "kept")) return restore;
  const isThere = (service: ServiceSpec): boolean =>
    old?.some((each) => each.name === service.name && each.workers === "kept") ??
    isOnWorker(tables, name, service);
  return { ...restore, spec: withWorkerDefault(restore.spec, isThere) };
}

/**
 * Gives the jobs from before feature level 5 the default for workers, also in the versions to which
 * a rollback returns. No task moves for it.
 */
export function excludeWorkers(tables: Tables): void {
  for (const job of tables.jobs.rows.values()) {
    if (hasSwarmMeaning(job)) continue;
    const there = job.spec.services.filter((service) => isOnWorker(tables, job.name, service));
    const kept = new Set(there.map(({ name }) => name));
    const ruled = (services: JobSpec["services"]): JobSpec["services"] =>
      withWorkerDefault({ name: job.name, services }, ({ name }) => kept.has(name)).services;
    const rollouts = job.rollouts?.map((rollout) => {
      const { from } = rollout;
      if (from === null) return rollout;
      const primaries = primariesOf(from.spec.options);
      const others = job.spec.services.filter(({ name }) => primaries.includes(name));
      const [spec = from.spec] = ruled([from.spec, ...others]);
      return { ...rollout, from: { ...from, spec } };
    });
    const spec = { ...job.spec, services: ruled(job.spec.services) };
    const next = { ...job, spec, ...(rollouts && { rollouts }) };
    if (!same(next, job)) tables.jobs.put(next);
    tables.history.migrate(job.name, ruled);
  }
}

/** A service from before the default keeps the workers if one has a task or data of it. */
function isOnWorker(tables: Tables, job: string, service: ServiceSpec): boolean {
  const tasks = [...(tables.tasks.services(job).get(service.name)?.values() ?? [])].flat();
  if (tasks.some(({ node, desired }) => desired !== "stopped" && isConfined(tables, node)))
    return true;
  const mounts = dataMounts(job, service);
  if (mounts.length === 0) return false;
  const workers = [...tables.nodes.rows.keys()].filter((id) => isConfined(tables, id));
  return tables.volumes.rows
    .where(nodeOfVolume, ...workers)
    .some((volume) => mounts.some(({ name }) => name === volume.name));
}

function isConfined({ nodes }: Tables, id: NodeId | null): boolean {
  return id !== null && nodes.rows.get(id)?.role !== undefined;
}
