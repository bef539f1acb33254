import { fault, OrchError } from "../../../lib/errors.ts";
import { listInWords, someInWords } from "../../../lib/words.ts";
import { isEligible } from "../../../scheduler/placement/filter.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { keyOf } from "../../../state/data/records.ts";
import type { IngressSettings } from "../../../state/ingress/routes.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { INGRESS_SETTINGS } from "../../../state/names.ts";
import type { NodeRecord } from "../../../state/nodes/node-record.ts";
import { ingressSettingsSchema } from "../../../state/schemas/ingress/ingress.ts";
import {
  constraintsOf,
  constraintText,
  holds,
  isOfRole,
} from "../../../state/services/constraint.ts";
import type { VolumeRecord } from "../../../state/tasks/volume.ts";
import { isLost } from "./restore-plan.ts";
import { runsProxy } from "../../../state/ingress/proxies.ts";
import { isRestorable } from "../../../state/data/clones.ts";
import type { ServiceSpec } from "../../../state/spec.ts";

/* What must be true before the restore of a cluster changes anything. */

export function missingJobs(state: ClusterState, saved: ClusterState): readonly Job[] {
  return [...saved.jobs.values()].filter(
    (job) => !state.jobs.has(job.name) && isRestorable(saved, job),
  );
}

function ingressOf(state: ClusterState, saved: ClusterState): IngressSettings | null {
  const config = state.configs.get(INGRESS_SETTINGS) ?? saved.configs.get(INGRESS_SETTINGS);
  const settings =
    config &&
    ingressSettingsSchema.parse(JSON.parse(Buffer.from(config.data, "base64url").toString()));
  return settings?.isEnabled ? settings : null;
}

/** Returns the nodes that will run a proxy. */
export function proxiesOf(state: ClusterState, saved: ClusterState): readonly NodeRecord[] {
  const settings = ingressOf(state, saved);
  return [...state.nodes.values()].filter((node) => runsProxy(settings, node));
}

/** Throws OrchError `cannot-place` if something had a node in the old cluster, and has none now. */
export function requireFit(state: ClusterState, saved: ClusterState): void {
  const [nodes, old] = [[...state.nodes.values()], [...saved.nodes.values()]];
  const needs = (constraints: IngressSettings["constraints"]): string =>
    nodes.some((node) => constraints.every((each) => holds(each, node)))
      ? "needs an engine, a device or a network that no suitable node has"
      : `needs a node with ${listInWords(constraints.map(constraintText))}`;
  // Most services have a role that their file does not name.
  const unmet = (service: ServiceSpec): IngressSettings["constraints"] =>
    constraintsOf(service).filter((each) => !isOfRole(each) || !nodes.every((n) => holds(each, n)));
  const misfits = missingJobs(state, saved).flatMap(({ name, spec }) =>
    spec.services
      .filter((service) => old.some((node) => isEligible(node, service)))
      .filter((service) => !nodes.some((node) => isEligible(node, service)))
      .map((service) => `${name}.${service.name} ${needs(unmet(service))}`),
  );
  const ingress = ingressOf(state, saved);
  if (ingress !== null && proxiesOf(state, saved).length === 0)
    misfits.push(`the ingress ${needs(ingress.constraints)}`);
  if (misfits.length === 0) return;
  const before = old.map(({ name, labels }) =>
    [name, ...Object.entries(labels).map((pair) => pair.join("="))].join(" "),
  );
  const message = ["The backup does not fit the nodes of this cluster", ...misfits].join("\n  ");
  const hint = `Use \`orch node label\`, \`orch node rename\` or \`orch node add\`, and try again. The old nodes were ${someInWords(before)}.`;
  throw new OrchError(fault("cannot-place", message, hint, { misfits }));
}

/** Otherwise a job that was started empty would pass for the restored one. */
export function requireNoOwnData(state: ClusterState, records: readonly VolumeRecord[]): void {
  const names = records.flatMap((old) => {
    const own = state.volumes.get(keyOf(old));
    if (own === undefined || isLost(state, own)) return [];
    return old.engineId !== null && own.engineId === old.engineId ? [] : own.name;
  });
  if (names.length === 0) return;
  const message = `This cluster has its own data in ${someInWords([...new Set(names)])}, which a restore of the cluster never replaces`;
  const hint =
    "Delete the job with its data first. Or run `orch backup add`, and `orch volume restore` for each volume.";
  throw new OrchError(fault("conflict", message, hint, { volumes: names }));
}
