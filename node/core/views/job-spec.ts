import type { Millis } from "../../../lib/millis.ts";
import { presentData } from "../../../state/apply/pins.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { configKey } from "../../../state/services/config.ts";
import type { Job } from "../../../state/jobs/job.ts";
import { jobView } from "./job.ts";
import type { JobSpecView } from "../../../contract/jobs.ts";

/**
 * The limit on config content in one view. It keeps the exported Compose file small enough to be
 * read.
 */
const MAX_CONTENT_CHARACTERS = 100_000;

/** Returns a job with everything that was submitted, except the contents of secrets. */
export function jobSpecView(state: ClusterState, job: Job, timeMs?: Millis): JobSpecView {
  const { spec, stopped } = job;
  const own = spec.services
    .flatMap(({ files }) => files)
    .filter(({ kind, external }) => kind === "config" && !external);
  const configs: { name: string; data: string }[] = [];
  let left = MAX_CONTENT_CHARACTERS;
  for (const name of new Set(own.map((file) => file.name))) {
    const config = state.configs.get(configKey(job.name, name));
    const data = config === undefined ? null : presentData(spec, "config", config);
    if (data === null || data.length > left) continue;
    left -= data.length;
    configs.push({ name, data });
  }
  return { ...jobView(state, job, timeMs), stopped, spec, configs };
}
