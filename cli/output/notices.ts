import type { NoticeView } from "../../contract/cluster.ts";
import { note } from "./output.ts";

/** Prints what the defaults of a new release change for services that exist already. */
export function noteNotices(notices: readonly NoticeView[]): void {
  if (notices.length > 0) note("The defaults of this release affect these services:");
  for (const { job, service, message, hint } of notices)
    note(`  ${job}.${service}: ${message}. ${hint}`);
}
