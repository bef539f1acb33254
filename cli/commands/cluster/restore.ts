import { createReadStream } from "node:fs";
import { codeOf, messageOf } from "../../../lib/errors.ts";
import { openedBackup } from "../../../runtime/local/sealed-backup.ts";
import { isIngressName } from "../../../state/names.ts";
import { restorableData } from "../../backup/data.ts";
import { type Backup, readBackup } from "../../backup/file.ts";
import { type RepositoryFlags, restoreFromRepository } from "../../backup/from-repository.ts";
import { reportItems, requireRestored, restoreItems, warnOfAddress } from "../../backup/items.ts";
import { lackNotes, requireStartable } from "../../backup/lacks.ts";
import { getPassphrase, keyFrom, readBackupKey } from "../../backup/passphrase.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { note } from "../../output/output.ts";
import { splitLines } from "../../streams.ts";
import { noteTrial, requireOneKind } from "../../backup/trial.ts";

export interface RestoreFlags extends RepositoryFlags {
  readonly from?: string;
  readonly passphraseFile?: string;
}

const NO_CERTIFICATES =
  "Without a passphrase, no certificate is restored. In a new cluster, you must add your own again with `orch cert add`, and the others are ordered anew. An internal authority gets a new root there, which clients must trust.";

/** `orch cluster restore FILE|-` and `orch cluster restore --from REPOSITORY` */
export async function clusterRestore(
  context: CommandContext,
  file: string | undefined,
  flags: RestoreFlags,
): Promise<void> {
  const { from, passphraseFile, at, cluster, passwordFile, keysFile, install } = flags;
  if (from !== undefined && (file ?? passphraseFile) === undefined)
    return restoreFromRepository(context, from, flags);
  const credential = passwordFile ?? keysFile ?? flags.sshKey ?? flags.knownHosts;
  if (
    file !== undefined &&
    (from ?? at ?? cluster ?? flags.snapshot ?? credential ?? install) === undefined
  )
    return restoreFromFile(context, file, flags);
  throw usageError(
    "Give either a backup file or --from REPOSITORY",
    "A file takes only --dry-run, --isolated and --passphrase-file. A repository takes --password-file.",
  );
}

async function restoreFromFile(
  context: CommandContext,
  file: string,
  { dryRun = false, passphraseFile, isolated: isTrial }: RestoreFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const { backup, key } = await openFile(file, passphraseFile);
  await requireOneKind(client, isTrial === true);
  const { head } = backup;
  if (!json && !quiet) {
    note(
      `${file} is a backup of cluster ${head.clusterId} from ${head.time}, log index ${head.index}.`,
    );
    for (const line of lackNotes(backup.state)) note(line);
  }
  const { secretsSalt } = head;
  if (key === null && secretsSalt !== null)
    note("Its secrets are not restored. To restore them, use --passphrase-file FILE.");
  if (passphraseFile !== undefined && secretsSalt === null)
    note("The backup has no secrets, because it was made without a passphrase.");
  const nodes = backup.isOld ? await client.get("/v1/nodes") : null;
  const data = restorableData(backup.state, nodes && new Set(nodes.map(({ id }) => id)));
  const records = data.records.filter(({ anonymous }) => anonymous === undefined);
  const outcomes = await restoreItems(client, { backup, key, records, isTrial }, dryRun);
  const tried = outcomes.filter(({ outcome }) => outcome !== "skipped");
  for (const { job, warning } of data.unplaced)
    if (tried.some(({ kind, name }) => kind === "job" && name === job)) note(warning);
  if (key === null && [...backup.state.configs.keys()].some(isIngressName)) note(NO_CERTIFICATES);
  reportItems(outcomes, json, quiet);
  requireRestored(outcomes);
  if (isTrial && !dryRun && !json && !quiet) await noteTrial(client);
  if (!dryRun) await requireStartable(context, backup.state);
  if (!json && !quiet && tried.length > 0)
    note("The cluster creates new tasks for these jobs. Nodes and keys are not restored.");
  if (!json && !dryRun) warnOfAddress(outcomes);
}

/** Reads the whole backup, and refuses a wrong passphrase. `key` opens its secrets. */
async function openFile(
  file: string,
  passphraseFile: string | undefined,
): Promise<{ readonly backup: Backup; readonly key: string | null }> {
  let key: string | null = null;
  const lines = openedBackup(linesOf(file), file, async (salt) => {
    key = keyFrom(await getPassphrase(passphraseFile, false), salt);
    return key;
  });
  const backup = await readBackup(lines, file, () => Promise.resolve());
  // Releases up to 0.4.0 sealed only the secrets.
  const [{ secretsSalt }, [secret]] = [backup.head, backup.state.secrets.values()];
  if (passphraseFile !== undefined && secretsSalt !== null)
    key ??= readBackupKey(passphraseFile, secretsSalt, secret);
  return { backup, key };
}

async function* linesOf(file: string): AsyncGenerator<string> {
  try {
    yield* splitLines(file === "-" ? process.stdin : createReadStream(file));
  } catch (error) {
    if (codeOf(error) === null) throw error;
    const reason = codeOf(error) === "ENOENT" ? "the file does not exist" : messageOf(error);
    throw usageError(`Cannot read ${file}: ${reason}`, "", error);
  }
}
