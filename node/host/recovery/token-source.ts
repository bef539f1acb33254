import type { Identity } from "../../core/ports/disk.ts";

/** Where to get the join token for a folder. A worker's machine must never get the full one. */
export function tokenSource(identity: Identity | null): string {
  return identity?.memberKey === undefined
    ? "`orch node token` on any member"
    : "`orch node token --worker` on a full member";
}
