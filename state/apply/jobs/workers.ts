import type { CommandOf } from "../../command.ts";
import { same } from "../../equal.ts";
import type { NodeId } from "../../ids.ts";
import { nodeOfVolume } from "../../indexes.ts";
import { hasSwarmMeaning, type Job } from "../../jobs/job.ts";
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
  const before = old === undefined ? [] : withPresentRights(tables, old).services;
  const kept = new Set(before.flatMap(({ name, workers }) => (workers === "kept" ? name : [])));
  const services = spec.services.map((service): ServiceSpec =>
    service.workers === "excluded" && (isTakenOver || kept.has(service.name))
      ? { ...service, workers: "kept" }
      : service,
  );
  return { ...put, spec: { ...spec, services } };
}

/** Gives the jobs from before feature level 5 the default for workers. No task moves for it. */
export function excludeWorkers(tables: Tables): void {
  for (const job of tables.jobs.rows.values()) {
    const spec = hasSwarmMeaning(job) ? job.spec : withPresentRights(tables, job);
    if (!same(spec, job.spec)) tables.jobs.put({ ...job, spec });
  }
}

/** A service from before the default keeps the workers if one has a task or data of it. */
function withPresentRights(tables: Tables, { name: job, spec }: Job): JobSpec {
  return withWorkerDefault(spec, (service) => {
    const tasks = [...(tables.tasks.services(job).get(service.name)?.values() ?? [])].flat();
    if (tasks.some(({ node, desired }) => desired !== "stopped" && isConfined(tables, node)))
      return true;
    const mounts = dataMounts(job, service);
    if (mounts.length === 0) return false;
    const workers = [...tables.nodes.rows.keys()].filter((id) => isConfined(tables, id));
    return tables.volumes.rows
      .where(nodeOfVolume, ...workers)
      .some((volume) => mounts.some(({ name }) => name === volume.name));
  });
}

function isConfined({ nodes }: Tables, id: NodeId | null): boolean {
  return id !== null && nodes.rows.get(id)?.role !== undefined;
}
