import { createHash } from "node:crypto";
import { writeSchema } from "../../../../contract/common.ts";
import { ONE_OFF_ROUTES } from "../../../../contract/jobs/one-off.ts";
import { taskId } from "../../../../state/ids.ts";
import { jobNameFrom } from "../../../../state/names.ts";
import { handlersOf, json, writes } from "../../call.ts";

export const ONE_OFF_HANDLERS = handlersOf(ONE_OFF_ROUTES, {
  createOneOff: async ({ cluster, params: { name: job }, body: { service, ...wish }, key }) => {
    // A repeated request has the same key, and must name the same job.
    const suffix = createHash("sha256").update(key).digest("hex").slice(0, 8);
    const name = jobNameFrom(`${`${job}-${service}`.slice(0, 40)}-run-${suffix}`);
    const done = await cluster.write({ kind: "one-off-create", name, job, service, wish }, key);
    const headers = { ...done.headers, "idempotency-key": key };
    return json({ ...writeSchema.parse(done.body), name }, headers);
  },
  startOneOff: writes(({ params }) => ({ kind: "one-off-start", task: taskId(params.id) })),
  triggerJob: writes(({ params, body }) => ({ kind: "job-trigger", job: params.name, ...body })),
});
