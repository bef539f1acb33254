import { SNAPSHOT_ROUTES } from "../../../../contract/data/snapshots.ts";
import { handlersOf, reads, writes } from "../../call.ts";

export const SNAPSHOT_HANDLERS = handlersOf(SNAPSHOT_ROUTES, {
  listJobSnapshots: reads(({ params }) => ({ kind: "snapshots", job: params.name })),
  createJobSnapshot: writes(({ params }) => ({ kind: "snapshot-create", job: params.name })),
  removeJobSnapshot: writes(({ params: { name, id } }) => ({
    kind: "snapshot-remove",
    job: name,
    id,
  })),
  planSnapshotRestore: reads(({ params, query: { snapshot = null, to = null, shared } }) => ({
    kind: "snapshot-plan",
    job: params.name,
    snapshot,
    to,
    shared: shared?.split("\n") ?? [],
  })),
  restoreJobSnapshot: writes(({ params: { name, id }, body, ifVersion, stamped }) => ({
    kind: "snapshot-restore",
    job: name,
    id,
    shared: body?.shared ?? [],
    ...(body?.partial && { isPartial: true }),
    ifVersion,
    ...stamped,
  })),
});
