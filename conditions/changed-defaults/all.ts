import type { NoticeView } from "../../contract/cluster.ts";
import type { ClusterState } from "../../state/cluster.ts";
import { FEATURE_LEVEL } from "../../state/feature-level.ts";
import { hasSwarmMeaning, type Job } from "../../state/jobs/job.ts";
import { absolutePathNotices } from "./absolute-paths.ts";
import { editNotices } from "./edits.ts";
import type { NoticesOf } from "./notice.ts";
import { workerNotices } from "./workers.ts";
import { onceNotices } from "./once.ts";
import { dataReleaseNotices, keptImageNotices } from "./versions.ts";
import { splitNotices, tieNotices } from "./ties.ts";
import { bindingNotices, firewallNotices } from "./ports.ts";

/** One row for each default of the newest feature level that concerns particular jobs. */
const CHANGED_DEFAULTS: readonly NoticesOf[] = [
  bindingNotices,
  firewallNotices,
  editNotices,
  workerNotices,
  onceNotices,
  absolutePathNotices,
  keptImageNotices,
  dataReleaseNotices,
  tieNotices,
  splitNotices,
];

/** Says how the changed defaults affect a job. Empty once it was submitted at the newest level. */
export function noticesOf(job: Job, state: ClusterState): readonly NoticeView[] {
  const isEarlier = state.featureLevel < FEATURE_LEVEL || job.hasEarlierDefaults === true;
  if (!isEarlier || hasSwarmMeaning(job) || job.removing) return [];
  const notices = CHANGED_DEFAULTS.flatMap((row) => row(job, state));
  return notices.map((each) => ({ job: job.name, ...each, closesPort: each.closesPort ?? false }));
}
