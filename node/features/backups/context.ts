import { join } from "node:path";
import { type Credentials, credentialsSchema } from "../../../contract/data/backups.ts";
import { writeSchema } from "../../../contract/common.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Program } from "../../../lib/programs.ts";
import { isSftp } from "../../../lib/sftp-address.ts";
import type { ClusterState } from "../../../state/cluster.ts";
import { BACKUP_PREFIX } from "../../../state/names.ts";
import type { UserCommand } from "../../core/request.ts";
import type { LocalNode } from "../../local-node.ts";
import type { NamedNode } from "../../network/peers/request.ts";
import type { Artifacts } from "../artifacts/artifacts.ts";
import { noManager } from "../../ask-manager.ts";
import type { Keeper } from "../artifacts/keeper.ts";
import type { Uploads } from "../artifacts/uploads.ts";
import type { Vault } from "../secrets/vault.ts";
import type { Backups } from "../streams/backup.ts";
import type { Probed } from "./requests.ts";

export const MANAGER_MS = 20_000;

/** What backups need of their node. */
export interface BackupParts {
  readonly loop: LocalNode;
  readonly settings: { readonly dataDir: string };
  readonly vault: Pick<Vault, "open" | "seal">;
  readonly artifacts: Artifacts;
  readonly uploads: Pick<Uploads, "put">;
  readonly keeper: Pick<Keeper, "provide">;
  readonly backups: Pick<Backups, "take">;
  readonly ensureProgram: (program: Program, signal: AbortSignal) => Promise<void>;
  readonly log: (line: string) => void;
}

/** The manager, while it works for a user. */
export interface TaskContext extends BackupParts {
  readonly signal: AbortSignal;
  readonly say: (doing: string) => void;
  /** Sends a backup file before the result. */
  readonly attach: (lines: readonly string[]) => void;
  readonly probe: (node: NamedNode, repository: string, marker: string) => Promise<Probed>;
}

/** All of these folders may be deleted while no backup or restore runs. */
export function folderOf({ settings }: BackupParts, name: string): string {
  return join(settings.dataDir, "backups", name);
}

/** Installs what the node needs for this repository. Throws OrchError. */
export async function ensurePrograms(
  { ensureProgram }: BackupParts,
  repository: string,
  signal: AbortSignal,
): Promise<void> {
  await ensureProgram("restic", signal);
  if (isSftp(repository)) await ensureProgram("ssh", signal);
}

/** Returns the state with all confirmed writes. Only the manager has it. */
export async function presentState({ loop }: Pick<BackupParts, "loop">): Promise<ClusterState> {
  const response = await loop.request(
    { kind: "read", query: { kind: "cluster" }, stale: false },
    MANAGER_MS,
  );
  if (response.kind === "refused" || !loop.node.isManager) throw noManager();
  return loop.node.replica.state;
}

/** Returns the version of the outcome. */
export async function write(
  { loop }: Pick<BackupParts, "loop">,
  command: UserCommand,
  author: { readonly token?: string; readonly isByAdmin?: true } = {},
): Promise<number | null> {
  const response = await loop.request(
    { kind: "write", key: crypto.randomUUID(), command, ...author },
    MANAGER_MS,
  );
  if (response.kind === "refused") throw new OrchError(response.fault);
  return writeSchema.parse(response.body).version;
}

export function storedCredentials(
  { loop, vault }: Pick<BackupParts, "loop" | "vault">,
  target: string,
): Credentials {
  const secret = loop.node.replica.state.secrets.get(BACKUP_PREFIX + target);
  if (secret !== undefined)
    return credentialsSchema.parse(
      JSON.parse(Buffer.from(vault.open(secret.name, secret.data)).toString()),
    );
  const message = `The cluster has no password for the backup target ${target}`;
  throw new OrchError(fault("not-found", message, "Run `orch backup add` again."));
}
