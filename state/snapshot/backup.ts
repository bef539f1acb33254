import type { ClusterState } from "../cluster.ts";
import type { Config } from "../configs/config.ts";
import { backupEndSchema, backupHeadSchema } from "../schemas/cluster.ts";
import type { DataOf } from "../schemas/data-of.ts";
import { freezeRows } from "../collections/table.ts";
import type { FrozenState } from "../tables/tables.ts";
import { accept, check, SnapshotError } from "../collections/snapshot-error.ts";
import { SnapshotDecoder, snapshotChunks } from "./snapshot.ts";
import { API_CA_SECRET, isBackupName } from "../names.ts";

/*
 * A backup is a text with one JSON object in each line:
 *
 *   {"orchBackup": 1, …}          which cluster it is from, and from when
 *   …                             the chunks of a snapshot, but no join secret and no outcomes, and
 *                                 the secrets only if they are sealed with a key of the backup
 *   {"lines": 7, "sha256": "…"}   how many lines came before, and their hash, line ends included
 */

/** Format 2 is a sealed file with these lines in it: see runtime/local/sealed-backup.ts. */
const FORMAT = 1;
/** No restore from a file uses these tables. */
const LEFT_OUT: ReadonlySet<string> = new Set([
  "dataOperations",
  "keptData",
  "backupTargets",
  "receivers",
  "repositories",
  "branches",
  // A restore would bring back the tokens that were revoked since.
  "tokens",
]);

/** What precedes each chunk in a backup that a later node wrote for the CLI of data format 1. */
const WRAPPED_CHUNK = '{"section":"configs","rows":[],"chunk":';

/** The first line of a backup. */
export type BackupHead = DataOf<typeof backupHeadSchema>;
/** The last line of a backup. */
export type BackupEnd = DataOf<typeof backupEndSchema>;

/** The secrets of a backup, sealed with a key that was made from a passphrase. */
export interface SealedSecrets {
  readonly salt: string;
  readonly rows: readonly Config[];
}

/**
 * Yields all lines of a backup except the last one, without line ends. Each line is created only
 * when the caller asks for it.
 */
export function* backupLines(
  frozen: FrozenState,
  about: Pick<BackupHead, "index" | "time" | "orchVersion">,
  secrets: SealedSecrets | null,
): Generator<string> {
  const { renewal: _secret, keys: _keys, removedNodes: _removed, ...cluster } = frozen.cluster;
  const secretsSalt = secrets?.salt ?? null;
  const head: BackupHead = {
    orchBackup: FORMAT,
    clusterId: cluster.clusterId,
    ...about,
    secretsSalt,
  };
  yield JSON.stringify(head);
  const decoder = new TextDecoder();
  // Leave out the secrets of connections and the outcomes of commands. Otherwise anyone with the
  // backup could join the cluster, or read the answers that other users got.
  const sections = frozen.sections
    .filter(({ name }) => name !== "cachedOutcomes" && !LEFT_OUT.has(name))
    .map((section) =>
      section.name === "secrets"
        ? freezeRows(
            section.name,
            secrets?.rows.filter(({ name }) => !isBackupName(name) && name !== API_CA_SECRET) ?? [],
            (row) => row,
          )
        : section,
    );
  const state = { ...frozen, cluster: { ...cluster, joinSecret: "" }, sections };
  // An older CLI checks the backup that it stores, and can read it unless it has a newer field.
  for (const chunk of snapshotChunks(state, 1)) yield decoder.decode(chunk);
}

/** Reads the snapshot in a backup of data format 1. Throws SnapshotError. */
export type OldReader = (chunks: readonly string[]) => ClusterState;

/**
 * Reads a backup line by line. Throws SnapshotError if the text is not a complete backup, or if a
 * newer version of orch wrote it.
 */
export class BackupReader {
  readonly #snapshot = new SnapshotDecoder();
  readonly #encoder = new TextEncoder();
  /** The chunks of a backup of data format 1. Null for all later backups. */
  #oldChunks: string[] | null = null;
  #isWrapped = false;
  #head: BackupHead | null = null;
  #lines = 0;
  #end: BackupEnd | null = null;

  /**
   * Reads the next line, given without its line end. Returns null for all lines but the last. For
   * the last line, returns its content, so that the caller can compare the hash.
   */
  add(line: string): BackupEnd | null {
    check(this.#end === null, "there is data after the last line of the backup");
    if (this.#head === null) {
      this.#head = this.#headOf(line);
    } else if (line.startsWith('{"lines":')) {
      this.#end = this.#endOf(line);
      return this.#end;
    } else if (this.#isWrapped) {
      if (line.startsWith(WRAPPED_CHUNK))
        this.#snapshot.add(this.#encoder.encode(line.slice(WRAPPED_CHUNK.length, -1)));
    } else if (this.#oldChunks === null) {
      this.#snapshot.add(this.#encoder.encode(line));
    } else {
      this.#oldChunks.push(line);
    }
    this.#lines += 1;
    return null;
  }

  #headOf(line: string): BackupHead {
    const found = parse(line);
    const isBackup = typeof found === "object" && found !== null && "orchBackup" in found;
    check(isBackup && typeof found.orchBackup === "number", "this is not a backup of orch");
    if (found.orchBackup > FORMAT) {
      const message = `the backup has format ${found.orchBackup}, but this version of orch reads up to ${FORMAT}`;
      throw new SnapshotError(message, "data-newer");
    }
    // Backups of data format 1 have the same number, but lack this field.
    if (!("secretsSalt" in found)) this.#oldChunks = [];
    const { isWrapped, ...fields } = { isWrapped: false, secretsSalt: null, ...found };
    this.#isWrapped = isWrapped;
    const head: unknown = fields;
    accept(backupHeadSchema, head);
    return head;
  }

  /** Whether the backup is one of data format 1, so that `finish` needs a reader for it. */
  get isOld(): boolean {
    return this.#oldChunks !== null;
  }

  #endOf(line: string): BackupEnd {
    const end = parse(line);
    accept(backupEndSchema, end);
    check(end.lines === this.#lines, `the backup has ${this.#lines} lines instead of ${end.lines}`);
    return end;
  }

  /** Returns the content of the backup. Call this after the last line. */
  finish(readOld?: OldReader): { readonly head: BackupHead; readonly state: ClusterState } {
    const head = this.#head;
    if (head === null || this.#end === null) {
      throw new SnapshotError(`the backup is cut off after ${this.#lines} lines`);
    }
    if (this.#oldChunks === null) return { head, state: this.#snapshot.finish() };
    check(readOld !== undefined, "the backup is from an older version of orch");
    return { head, state: readOld(this.#oldChunks) };
  }
}

function parse(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    throw new SnapshotError("a line of the backup is not JSON");
  }
}
