import { BACKUP_ROUTES } from "../../../../contract/data/backups.ts";
import { nodeSchema } from "../../../../contract/nodes.ts";
import { nodeId } from "../../../../state/ids.ts";
import type { BackupTask } from "../../../features/backups/requests.ts";
import { type Call, type Handler, handlersOf, reads, writes } from "../../call.ts";
import { jsonStream } from "../streams.ts";

export const BACKUP_HANDLERS = handlersOf(BACKUP_ROUTES, {
  listBackupTargets: reads(() => ({ kind: "backup-targets" })),
  addBackupTarget: asks(({ params: { name }, body }) => ({ kind: "add", name, input: body })),
  removeBackupTarget: writes(({ params }) => ({
    kind: "backup-target-remove",
    target: params.name,
  })),
  runBackup: writes(({ params }) => ({
    kind: "backup-round",
    target: params.name,
    isScheduled: false,
  })),
  backUpJob: writes(({ params, body }) => ({
    kind: "job-backup",
    job: params.name,
    target: body?.target ?? null,
  })),
  acceptBackups: writes(({ params }) => ({ kind: "backup-accept", target: params.name })),
  listSnapshots: asks(({ params: { name } }) => ({ kind: "snapshots", name })),
  planVolumeRestore: asks(({ params: { name }, body }) => ({ kind: "volume", name, input: body })),
  restoreVolume: writes(async ({ cluster, params, body: { at, node: name, ...rest } }) => {
    const found = name === undefined ? null : await cluster.read({ kind: "node", node: name });
    const node = found && nodeId(nodeSchema.parse(found.body).id);
    return {
      kind: "data-request",
      request: { kind: "restore", volume: params.name, ...rest, node, dateMs: Date.parse(at) },
      isScheduled: false,
    };
  }),
  restoreCluster: asks(({ body }) => ({ kind: "cluster", input: body })),
});

function asks<C extends Call>(task: (call: C) => BackupTask): Handler<C> {
  return async (call, { backend }) => {
    // This waits for a manager.
    await call.cluster.read({ kind: "backup-targets" });
    return jsonStream((signal) => backend.askRepository(task(call), signal), call.cluster.left());
  };
}
