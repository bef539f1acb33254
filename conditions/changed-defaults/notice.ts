import type { ClusterState } from "../../state/cluster.ts";
import type { Job } from "../../state/jobs/job.ts";

/** What a default that the newest feature level changes means for a service that exists already. */
export interface Notice {
  readonly service: string;
  /** What changes, such as "its port 6401 closes". It follows the service's name. */
  readonly message: string;
  /** The step that keeps the earlier behaviour, as a whole sentence. */
  readonly hint: string;
  /** Set if a port that answers may close, so that the user is asked before finalizing. */
  readonly closesPort?: true;
}

/**
 * Returns the notices of one changed default. It is called before finalizing, and afterwards until
 * the job is submitted again, but never for a job with Swarm's meaning.
 */
export type NoticesOf = (job: Job, state: ClusterState) => readonly Notice[];
