import { rmSync } from "node:fs";
import { join } from "node:path";
import { syncFolderNow } from "../../../io/files.ts";
import { newSecret } from "../../network/cluster-id.ts";
import { NO_WRITE } from "../../core/ports/disk.ts";
import { renewLog, unlocked } from "../../storage/data-dir.ts";
import { lastIdentity, openDisk } from "../../storage/disk.ts";
import { trying } from "../../storage/errors.ts";
import { LOG_KEY_FILE, SEALING_KEY_FILE } from "../../storage/layout.ts";
import { removeOldLogs } from "../../storage/old-logs.ts";

/**
 * Deletes the log and the cluster's keys from a locked folder. Call this only in the process that
 * has just left: a manager has confirmed that, so another node has both. Later the folder may be
 * all that is left of the cluster. Rejects with OrchError.
 */
export async function eraseCluster(path: string, version: string): Promise<void> {
  const old = lastIdentity(path);
  // The keys go first, so that an interruption leaves none in the folder of an old log.
  await removeOldLogs(path);
  trying(path, "cannot delete the cluster's keys", () => {
    for (const name of [SEALING_KEY_FILE, LOG_KEY_FILE]) rmSync(join(path, name), { force: true });
    syncFolderNow(path);
  });
  renewLog(path, version);
  await removeOldLogs(path);
  if (old === null) return;
  // A rejoin needs the addresses of the members, and must know whether the node was a worker.
  const unknown = newSecret();
  const secrets =
    old.memberKey === undefined
      ? { joinSecret: unknown, memberSecret: unknown }
      : { memberKey: unknown };
  const { disk } = await openDisk(unlocked(path, version));
  await disk.write({ ...NO_WRITE, identity: { ...old, ...secrets } });
  await disk.close();
}
