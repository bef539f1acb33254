import { createHash } from "node:crypto";
import { setImmediate as turn } from "node:timers/promises";
import type { ClusterState } from "../../state/cluster.ts";
import { configKey } from "../../state/services/config.ts";
import {
  type BackupEnd,
  type BackupHead,
  backupLines,
  type SealedSecrets,
} from "../../state/snapshot/backup.ts";
import type { FrozenState } from "../../state/tables/tables.ts";
import { seal } from "../../runtime/local/sealing.ts";
import type { BackupSecrets } from "../api/backend.ts";

/**
 * Yields the lines of a backup, without newlines. Returns to the event loop after every line,
 * because a large backup would otherwise block the node. `secrets`: null if the backup has none.
 */
export async function* backupText(
  frozen: FrozenState,
  about: Pick<BackupHead, "index" | "orchVersion">,
  secrets: SealedSecrets | null,
): AsyncGenerator<string> {
  const sum = createHash("sha256");
  let lines = 0;
  const time = new Date().toISOString();
  for (const line of backupLines(frozen, { ...about, time }, secrets)) {
    sum.update(`${line}\n`);
    lines += 1;
    yield line;
    await turn();
  }
  const end: BackupEnd = { lines, sha256: sum.digest("hex") };
  yield JSON.stringify(end);
}

/** Opens the secrets of the state, and seals them again with the key of the backup. */
export function backupSecrets(
  state: ClusterState,
  { key, salt }: BackupSecrets,
  vault: { readonly open: (name: string, data: string) => Uint8Array },
): SealedSecrets {
  const bytes = Buffer.from(key, "base64url");
  const rows = [...state.secrets.values()].map((secret) => {
    const name = configKey(secret.job, secret.name);
    const again = (data: string): string => seal(bytes, name, vault.open(name, data));
    const older = secret.older.map((each) => ({ ...each, data: again(each.data) }));
    return { ...secret, data: again(secret.data), older };
  });
  return { salt, rows };
}
