import { writeSchema } from "../../../../contract/common.ts";
import { JOB_ROUTES } from "../../../../contract/jobs/jobs.ts";
import { fault, OrchError } from "../../../../lib/errors.ts";
import { openBackup } from "../../../../runtime/local/sealing.ts";
import { configKey } from "../../../../state/configs/config.ts";
import type { JobContent } from "../../../../state/spec.ts";
import { handlersOf, json, reads, writes } from "../../call.ts";
import { isLimited } from "../../own-jobs.ts";
import { requireFreePorts, reclaimPorts } from "../../submit/ingress-checks.ts";
import { enginesWarning, ignoredOptionsWarning } from "../../submit/engines-warning.ts";
import { fetchComposeFiles } from "../../submit/compose-search.ts";
import { adviseOnImages } from "../../submit/image-advice.ts";
import { prepareJobPut, sealContents } from "../../submit/job-put.ts";
import { requireSnapshotRoom } from "../../submit/snapshot-check.ts";
import { firewallWarnings } from "../../submit/network-checks.ts";
import { checkVariables } from "../../variables/submission.ts";

export const JOB_HANDLERS = handlersOf(JOB_ROUTES, {
  getTakeOver: reads(({ params: { name } }) => ({ kind: "take-over", job: name })),
  getComposeFiles: async ({ cluster, params, query }) =>
    json(await fetchComposeFiles(params.name, query.node ?? null, cluster)),
  listJobs: reads(() => ({ kind: "jobs" })),
  getJob: reads(({ params: { name } }) => ({ kind: "job", job: name })),
  getJobSpec: reads(({ params: { name } }) => ({ kind: "job-spec", job: name })),
  putJob: async (call, { backend }) => {
    const { cluster, key } = call;
    const { command, warnings } = await prepareJobPut(call, backend, "run");
    await requireSnapshotRoom(command, cluster);
    const { terms, keepSource } = await checkVariables(command.spec.name, call, backend);
    const done = await cluster.write({ ...command, ...terms, ...call.stamped }, key);
    const all = [
      ...warnings,
      ...(await keepSource()),
      ...(await reclaimPorts(command.spec, cluster)),
      ...(await enginesWarning(command.spec, cluster)),
      ...(await ignoredOptionsWarning(command.spec, cluster, backend.featureLevel >= 5)),
      ...(backend.featureLevel >= 5 ? await firewallWarnings(command.spec, cluster) : []),
    ];
    const { name, services } = command.spec;
    const routed = services.some(({ routes }) => routes !== undefined) && { hasRoutes: true };
    return json(
      { ...writeSchema.parse(done.body), name, ...routed, warnings: all },
      { ...done.headers, "idempotency-key": key },
    );
  },
  adviseOnImages: async (call) => json(await adviseOnImages(call)),
  stopJob: writes(({ params, body }, { backend }) => ({
    kind: "job-stop",
    job: params.name,
    service: body?.service ?? null,
    ...(backend.featureLevel >= 5 && { keepsContainers: true }),
  })),
  startJob: writes(async ({ cluster, params, body, stamped }) => {
    const service = body?.service ?? null;
    const runs = (name: string): boolean => service === null || name === service;
    // The check of the ports knows no token, and would tell about a foreign job.
    if (isLimited(cluster.token)) await cluster.read({ kind: "present-spec", job: params.name });
    await requireFreePorts(params.name, runs, cluster);
    return { kind: "job-start", job: params.name, service, ...stamped };
  }),
  removeJob: writes(({ params, query }, { backend }) => ({
    kind: "job-remove",
    job: params.name,
    force: query.force ?? false,
    ...(query.ignoreCompose === true && backend.featureLevel >= 5 && { ignoresCompose: true }),
  })),
  restoreJob: writes(async ({ cluster, params, body, stamped }) => {
    const { origin = null, contents, key, ...job } = body;
    if (job.spec.name === params.name) {
      const runs = (service: string): boolean => !job.stopped.includes(service);
      await requireFreePorts(job.spec, runs, cluster);
      const plain = (contents ?? []).map((content) =>
        content.kind === "config" ? content : opened(params.name, content, key ?? null),
      );
      const sealed = await sealContents(cluster, params.name, plain);
      return { kind: "job-restore", ...job, origin, contents: [...sealed], ...stamped };
    }
    const message = `The job in the body is "${body.spec.name}", but the path names "${params.name}"`;
    throw new OrchError(fault("invalid", message, "Use the job's own name in the path."));
  }),
});

function opened(job: string, content: JobContent, key: string | null): JobContent {
  const name = configKey(job, content.name);
  if (key === null) {
    const message = `Secret "${name}" cannot be restored without the passphrase of the backup`;
    throw new OrchError(fault("invalid", message, "Send the key that was made from it."));
  }
  const bytes = openBackup(key, name, content.data);
  return { ...content, data: Buffer.from(bytes).toString("base64url") };
}
