import { once } from "node:events";
import { type FileHandle } from "node:fs/promises";
import { resolve } from "node:path";
import { replaceFileWith } from "../../../io/files.ts";
import { counted, someInWords } from "../../../lib/words.ts";
import { fault, messageOf, OrchError } from "../../../lib/errors.ts";
import { backupSealer } from "../../../runtime/local/sealed-backup.ts";
import { INGRESS_PREFIX, isIngressName } from "../../../state/names.ts";
import { type Backup, readBackup } from "../../backup/file.ts";
import type { CommandContext } from "../../context.ts";
import { note, print, printJson } from "../../output/output.ts";
import { getPassphrase, keyFrom, newSalt } from "../../backup/passphrase.ts";
import { lackNotes } from "../../backup/lacks.ts";

export interface BackupFlags {
  readonly passphraseFile?: string;
  readonly plain?: boolean;
}

/** Turns a line of the backup into the text that is written for it. */
type Encode = (line: string) => string;

/** `orch cluster backup FILE|-`. A plain backup has no secrets. */
export async function clusterBackup(
  { client, json, quiet }: CommandContext,
  file: string,
  { passphraseFile, plain = false }: BackupFlags,
): Promise<void> {
  const salt = newSalt();
  const key = plain ? null : keyFrom(await getPassphrase(passphraseFile, true), salt);
  const sealedWith = key === null ? null : { key, salt };
  const lines = client.askLines("/v1/cluster/backup", { body: { secrets: sealedWith } });
  const encode: Encode = key === null ? (line) => `${line}\n` : backupSealer(key, salt);
  const backup = await (file === "-" ? toStdout(lines, encode) : toFile(lines, encode, file));
  const { head, state, sha256 } = backup;
  const jobs = state.jobs.size;
  const configs = [...state.configs.keys()].filter((name) => !isIngressName(name)).length;
  const secrets = [...state.secrets.keys()].filter((name) => !isIngressName(name)).length;
  if (file !== "-" && json) return printJson({ file, ...head, jobs, configs, secrets, sha256 });
  if (file !== "-" && quiet) return print(file);
  if (json || quiet) return;
  note(
    `${file === "-" ? "The backup" : file} has ${counted(jobs, "job")}, ${counted(configs, "config")} and ${counted(secrets, "secret")} of cluster ${head.clusterId}, as of log index ${head.index}.`,
  );
  if (plain)
    note("It lacks the secrets, and anybody who gets it can read all variables and commands.");
  for (const line of ingressNotes(backup, key !== null)) note(line);
  for (const line of lackNotes(state)) note(line);
}

/** The ingress keeps its records in configs and secrets that users never see. */
function ingressNotes({ state }: Backup, hasSecrets: boolean): readonly string[] {
  const count = (kind: string): number =>
    [...state.secrets.keys()].filter((name) => name.startsWith(`${INGRESS_PREFIX}${kind}:`)).length;
  const [own, domains] = [count("own"), count("domain")];
  const parts = [
    ...([...state.configs.keys()].some(isIngressName) ? ["the settings of the ingress"] : []),
    ...(own > 0 ? [`${counted(own, "certificate")} of your own`] : []),
    ...(domains > 0 ? [`what orch has ordered for ${counted(domains, "domain")}`] : []),
  ];
  if (parts.length === 0) return [];
  const lacks =
    "It has no certificates. After a restore, you must add your own again with `orch cert add`.";
  return [`It also has ${someInWords(parts)}.`, ...(hasSecrets ? [] : [lacks])];
}

/**
 * Writes each line of the backup to stdout as soon as it arrives. Only the last line shows that the
 * backup is complete.
 */
function toStdout(lines: AsyncIterable<string>, encode: Encode): Promise<Backup> {
  return readBackup(lines, "The node's answer", async (line) => {
    if (!process.stdout.write(encode(line))) await once(process.stdout, "drain");
  });
}

/**
 * Writes the backup to a file that only its owner can read. The old file is replaced only after the
 * whole backup has been checked and synced.
 */
async function toFile(lines: AsyncIterable<string>, encode: Encode, file: string): Promise<Backup> {
  const write = (handle: FileHandle): Promise<Backup> =>
    readBackup(lines, "The node's answer", (line) => handle.writeFile(encode(line)));
  try {
    return await replaceFileWith(resolve(file), write, { sync: "folder", isShared: true });
  } catch (error) {
    throw error instanceof OrchError ? error : unwritable(file, error);
  }
}

function unwritable(file: string, error: unknown): OrchError {
  const hint =
    "Check that the folder exists, that its disk is not full, and that you may write there.";
  return new OrchError(
    fault("data-unwritable", `Cannot write ${file}: ${messageOf(error)}`, hint),
    error,
  );
}
