import { z } from "zod";
import {
  HISTORY_ROUTES,
  type JobDiffView,
  previewSchema,
  versionSchema,
} from "../../../../contract/jobs/history.ts";
import { serviceSchema } from "../../../../state/schemas/services/service.ts";
import { type Cluster, handlersOf, json, reads, writes } from "../../call.ts";
import { requireFreePorts } from "../../submit/ingress-checks.ts";
import { prepareJobPut } from "../../submit/job-put.ts";
import { withoutValues } from "../../../../contract/jobs/hidden-values.ts";
import { diffServices } from "./job-diff.ts";

const side = z.object({ version: z.int(), services: z.array(serviceSchema) });
const pairSchema = z.object({ from: side.nullable(), to: side });

export const HISTORY_HANDLERS = handlersOf(HISTORY_ROUTES, {
  planJob: async (call, { backend }) => {
    const { command, warnings } = await prepareJobPut(call, backend, "plan");
    const { body, headers } = await call.cluster.read({ kind: "job-plan", command });
    const snapshot = await call.cluster.inspector.forecastSnapshot(body);
    return json(
      {
        ...diffOf(command.spec.name, body, call.query.values),
        ...previewSchema.parse(body),
        warnings,
        ...snapshot,
      },
      headers,
    );
  },
  planScaling: reads(({ params, body }) => ({
    kind: "verb-plan",
    command: { kind: "job-scale", job: params.name, ...body, ifVersion: null },
  })),
  planRollback: reads(({ params, query: { to = null } }) => ({
    kind: "verb-plan",
    command: { kind: "job-rollback", job: params.name, to, ifVersion: null },
  })),
  getJobHistory: reads(({ params: { name } }) => ({ kind: "job-history", job: name })),
  getJobDiff: async ({ cluster, params: { name }, query: { from = null, to = null, values } }) => {
    const { body, headers } = await cluster.read({ kind: "job-versions", job: name, from, to });
    return json(diffOf(name, body, values), headers);
  },
  scaleJob: writes(({ params, body, ifVersion, stamped }) => ({
    kind: "job-scale",
    job: params.name,
    ...body,
    ifVersion,
    ...stamped,
  })),
  restartJob: writes(({ params, body, ifVersion, stamped }, { backend }) => ({
    kind: "job-restart",
    job: params.name,
    service: body?.service ?? null,
    ...(backend.featureLevel >= 5 && body?.recreate !== true && { keepsContainers: true }),
    ifVersion,
    ...stamped,
  })),
  promoteJob: writes(({ params, body }) => ({
    kind: "job-promote",
    job: params.name,
    service: body?.service ?? null,
  })),
  rollBackJob: writes(async ({ cluster, params, body, ifVersion, stamped }) => {
    const to = body?.to ?? null;
    await requireOldPorts(cluster, params.name, to);
    return { kind: "job-rollback", job: params.name, to, ifVersion, ...stamped };
  }),
});

function diffOf(name: string, pair: unknown, showsValues: boolean = false): JobDiffView {
  const { from, to } = pairSchema.parse(pair);
  const whole = diffServices(from?.services ?? [], to.services);
  const services = showsValues ? whole : withoutValues(whole);
  return { name, from: from?.version ?? null, to: to.version, services };
}

/** A program may have taken a port that only the earlier version publishes. */
async function requireOldPorts(cluster: Cluster, job: string, to: number | null): Promise<void> {
  const versions = z
    .array(versionSchema)
    .parse((await cluster.read({ kind: "job-history", job })).body);
  const target = versions.find((each) =>
    to === null ? each.isRollbackTarget : each.version === to,
  );
  if (target === undefined) return;
  const { body } = await cluster.read({
    kind: "job-versions",
    job,
    from: null,
    to: target.version,
  });
  const { services } = pairSchema.parse(body).to;
  await requireFreePorts({ name: job, services }, () => true, cluster);
}
