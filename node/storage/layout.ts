/**
 * The data folder. Only one process may use it, and it is refused if a part of it is missing or
 * damaged.
 *
 *     lock          locked by the running process; empty
 *     format.json   {"format": 6, "createdBy": "orch 0.5.0"}
 *     identity.key  the node's private key (written by network/libp2p/identity.ts)
 *     sealing.key   the key of the cluster's secrets, if the node holds the log
 *     log.id        the random id of the log
 *     log.key       the key that seals the log and its snapshots, from format 6 on (log-key.ts)
 *     log/          the segments of the log, each with the same id (segments.ts)
 *     snapshots/    one file for each snapshot; the log names the one it continues (snapshots.ts)
 *     artifacts/    images and other large files; it may be missing (features/artifacts/)
 *     output/       the output of ended tasks; it may be missing (features/output/)
 *     done-orders.json  orders about data that must not run twice (features/volumes/)
 *     old-log-T/    logs that could no longer be used; nothing reads them
 *     migration/    the converted log, while a folder of format 1 is being migrated
 *     format-1/     the files that the migration has replaced; nothing reads them
 *
 * In a new folder the log is first called `log-new`. Then log.id and format.json are written. The
 * last step renames the log to `log`. So a folder with a format.json once had all parts, and a part
 * that is missing now was deleted. Such a folder is refused, because a node that has lost its log
 * must not vote as if it had never voted before. If a folder has no format.json, its creation was
 * interrupted or the file was deleted. The creation is repeated only if the folder has none of the
 * files that a node writes after the creation. Otherwise the folder is refused.
 */
export interface DataDir {
  readonly path: string;
  /** The random id of the log, in hex. Each segment contains this id. */
  readonly logId: string;
  /** Gives the folder at least this format, durably. Rejects with OrchError data-unwritable. */
  raiseFormat(format: number): Promise<void>;
  /** Unlocks the folder. May be called more than once. */
  release(): void;
}

/** The file with the node's private key. Like all names here, it is relative to the data folder. */
export const KEY_FILE = "identity.key";
/** The file with the key that opens the secrets in the log. */
export const SEALING_KEY_FILE = "sealing.key";
/** The folder with the segments of the log. */
export const LOG_FOLDER = "log";
/** The folder with the snapshots. */
export const SNAPSHOT_FOLDER = "snapshots";
export const LOCK_FILE = "lock";
export const LOG_ID_FILE = "log.id";
export const LOG_KEY_FILE = "log.key";
