import { isWorker } from "../../state/nodes/role.ts";
import { withWorkerDefault } from "../../state/services/workers.ts";
import type { ServiceSpec } from "../../state/spec.ts";
import type { NoticesOf } from "./notice.ts";

/** Names the services that workers stop getting. Those that run on one keep that right. */
export const workerNotices: NoticesOf = (job, state) => {
  const workers = new Set([...state.nodes.values()].filter(isWorker).map(({ id }) => id));
  if (workers.size === 0) return [];
  const isThere = ({ name }: ServiceSpec): boolean =>
    [...(state.slotsOfJob(job.name).get(name)?.values() ?? [])]
      .flat()
      .some(({ node, desired }) => desired !== "stopped" && node !== null && workers.has(node));
  const hint = "To allow them, write `x-orch: {workers: true}`.";
  return withWorkerDefault(job.spec, isThere)
    .services.filter((service) => service.workers === "excluded")
    .map(({ name }) => ({ service: name, message: "gets no tasks on workers", hint }));
};
