import { z } from "zod";
import { problemAt, type ProblemView } from "../../../contract/common.ts";
import { previewSchema } from "../../../contract/jobs/history.ts";
import type { CommandOf } from "../../../state/command.ts";
import { slotName } from "../../../state/ids.ts";
import { rulesOf } from "../../../state/jobs/rollout.ts";
import { mustBeSingle, writesData } from "../../../state/jobs/update-order.ts";
import type { JobSpec, ServiceSpec } from "../../../state/spec.ts";
import type { Cluster } from "../call.ts";

const existingSchema = z.object({ spec: z.object({}) });

/** Warns of each service that this submission takes away from its clients for a while, unasked. */
export async function outageWarnings(
  command: CommandOf<"job-put">,
  cluster: Pick<Cluster, "read">,
): Promise<readonly ProblemView[]> {
  const { spec } = command;
  const exposed = spec.services.filter((service) => pausesForData(spec, service));
  if (exposed.length === 0) return [];
  // A plan is costly, and a new job has no clients to lose.
  const present = await cluster.read({ kind: "present-spec", job: spec.name }).catch(() => null);
  if (!existingSchema.safeParse(present?.body).success) return [];
  // If the cluster refuses the job, the submission itself says so.
  const plan = await cluster.read({ kind: "job-plan", command }).catch(() => null);
  const steps = previewSchema.pick({ steps: true }).safeParse(plan?.body).data?.steps ?? [];
  const replaced = new Set(steps.flatMap(({ action, slot }) => (action === "restart" ? slot : [])));
  return exposed
    .filter(({ name }) => replaced.has(slotName(spec.name, name, 1)))
    .map(({ name }) =>
      problemAt(
        `services.${name}.volumes`,
        `${name} is offline during this update, because a task with a writable mount stops before the new one starts`,
        "Make the mount read-only, or set deploy.update_config.order: start-first if two tasks may write to the files at once. A database does not allow that, so give it stop-first, which ends this warning.",
      ),
    );
}

/** Whether its mounts make all tasks of a published service stop first. */
function pausesForData({ services }: JobSpec, service: ServiceSpec): boolean {
  const { type, ports, routes, replicas } = service;
  const { order, parallelism } = rulesOf(service, null);
  const isPublished = type === "service" && (ports.length > 0 || routes !== undefined);
  if (!isPublished || order !== null || replicas > parallelism) return false;
  return writesData(service) && !mustBeSingle(services, service);
}
