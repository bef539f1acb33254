import { z } from "zod";
import { taskId } from "../../../state/ids.ts";
import { replicaCountsSchema } from "../../../state/schemas/command.ts";
import { serviceSchema } from "../../../state/schemas/service.ts";
import { type JobDiffView, previewSchema, versionSchema } from "../../../contract/history.ts";
import { type Cluster, json, NO_BODY, route, type Route } from "../call.ts";
import { diffServices } from "./job-diff.ts";
import { prepareJobPut, submissionParams } from "../submit/job-put.ts";
import {
  EMPTY_BODY,
  NAME_SCHEMA,
  READ_QUERY,
  readRoute,
  WRITE_QUERY,
  writeRoute,
} from "./plain.ts";
import { submissionSchema } from "../submit/submission.ts";
import { readTask, taskParams } from "./task-input.ts";

const jobParams = z.strictObject({ name: NAME_SCHEMA });
const versionText = z
  .string()
  .regex(/^\d{1,15}$/, "expected a version")
  .transform(Number)
  .optional();
const side = z.object({ version: z.int(), services: z.array(serviceSchema) });
const pairSchema = z.object({ from: side.nullable(), to: side });

function diffOf(name: string, pair: unknown): JobDiffView {
  const { from, to } = pairSchema.parse(pair);
  const services = diffServices(from?.services ?? [], to.services);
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
  await cluster.inspector.requireFreePorts({ name: job, services }, () => true, cluster.left());
}

const VERB = {
  method: "POST",
  params: jobParams,
  query: WRITE_QUERY,
  headers: ["if-match"],
  faults: ["not-found", "conflict", "version-mismatch"],
} as const;

/** The routes that show the versions of a job, and those that make a new one without a file. */
export const HISTORY_ROUTES: readonly Route[] = [
  route({
    id: "planJob",
    method: "POST",
    path: "/v1/jobs/{name}/plan",
    summary: "Shows what a submission would change, place, restart and stop; changes nothing",
    params: submissionParams,
    query: READ_QUERY,
    headers: ["orch-timeout"],
    body: submissionSchema,
    answer: { kind: "one", shape: "Plan" },
    faults: ["too-large", "not-found", "conflict", "key-missing", "unreachable", "no-manager"],
    run: async (call, { backend }) => {
      const { command, warnings } = await prepareJobPut(call, backend);
      const { body, headers } = await call.cluster.read({ kind: "job-plan", command });
      return json(
        { ...diffOf(command.spec.name, body), ...previewSchema.parse(body), warnings },
        headers,
      );
    },
  }),
  readRoute({
    id: "getJobHistory",
    path: "/v1/jobs/{name}/history",
    summary: "Lists the versions of a job, the newest first",
    params: jobParams,
    answer: { kind: "list", shape: "Version" },
    query: ({ name }) => ({ kind: "job-history", job: name }),
  }),
  route({
    id: "getJobDiff",
    method: "GET",
    path: "/v1/jobs/{name}/diff",
    summary: "Compares two versions of a job",
    params: jobParams,
    query: z.strictObject({
      ...READ_QUERY.shape,
      from: versionText.describe("The first version (default: the one before the second)"),
      to: versionText.describe("The second version (default: the present one)"),
    }),
    headers: ["orch-timeout"],
    body: NO_BODY,
    answer: { kind: "one", shape: "JobDiff" },
    faults: ["not-found", "no-manager"],
    run: async ({ cluster, params: { name }, query: { from = null, to = null } }) => {
      const { body, headers } = await cluster.read({ kind: "job-versions", job: name, from, to });
      return json(diffOf(name, body), headers);
    },
  }),
  writeRoute({
    ...VERB,
    id: "scaleJob",
    path: "/v1/jobs/{name}/scale",
    summary: "Sets the number of replicas of services; the other replicas keep running",
    body: z.strictObject({ replicas: replicaCountsSchema.describe("The number for each service") }),
    command: ({ params, body, ifVersion }) => ({
      kind: "job-scale",
      job: params.name,
      ...body,
      ifVersion,
    }),
  }),
  writeRoute({
    ...VERB,
    id: "restartJob",
    path: "/v1/jobs/{name}/restart",
    summary: "Replaces the tasks of a job or of one of its services in a rollout",
    body: z
      .strictObject({ service: NAME_SCHEMA.nullish().describe("Restart only this service") })
      .nullish(),
    command: ({ params, body, ifVersion }) => ({
      kind: "job-restart",
      job: params.name,
      service: body?.service ?? null,
      ifVersion,
    }),
  }),
  writeRoute({
    ...VERB,
    id: "rollBackJob",
    path: "/v1/jobs/{name}/rollback",
    summary: "Gives a job a new version with the services, configs and secrets of an earlier one",
    body: z
      .strictObject({
        to: z
          .int()
          .min(0)
          .nullish()
          .describe("The version (default: the newest that differs and has not failed)"),
      })
      .nullish(),
    command: async ({ cluster, params, body, ifVersion }) => {
      const to = body?.to ?? null;
      await requireOldPorts(cluster, params.name, to);
      return { kind: "job-rollback", job: params.name, to, ifVersion };
    },
  }),
  writeRoute({
    id: "restartTask",
    method: "POST",
    path: "/v1/tasks/{id}/restart",
    summary: "Stops a task, and gives its slot a new one whatever its restart policy says",
    params: taskParams,
    query: WRITE_QUERY,
    body: EMPTY_BODY,
    faults: ["not-found", "conflict"],
    command: async ({ cluster, params }) => ({
      kind: "task-restart",
      task: taskId((await readTask(cluster, params.id)).task.id),
    }),
  }),
];
