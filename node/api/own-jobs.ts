import type { TokenHolder } from "../../contract/access/tokens.ts";
import { fitsPattern } from "../../state/tokens.ts";

/* For handlers whose answers do not come from the manager's queries, which are limited anyway. */

/** Whether a caller has only some jobs. Null stands for the node's admin. */
export function isLimited(token: TokenHolder | null): token is TokenHolder {
  return token !== null && token.jobs.length > 0;
}

/** Whether a caller may see what belongs to a job, or to none. The job is no one-off command. */
export function seesJob(token: TokenHolder | null, job: string | null): boolean {
  return !isLimited(token) || (job !== null && token.jobs.some((each) => fitsPattern(each, job)));
}
