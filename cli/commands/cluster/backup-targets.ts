import type { BackupTargetView } from "../../../contract/data/backups.ts";
import { present } from "../../../lib/assert.ts";
import { volumesInWords } from "../../../lib/data-words.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { counted, someInWords } from "../../../lib/words.ts";
import { type CredentialFlags, readCredentials } from "../../backup/credentials.ts";
import { parseSpanMs, opensRepository, resultOf, timeOf } from "../../backup/repository.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { bytes } from "../../output/stats-table.ts";
import { followOperations, requireDone } from "../../wait/operations.ts";

export interface AddFlags extends CredentialFlags {
  readonly every?: string;
  readonly verifyEvery?: string;
  readonly keepLast?: string;
  readonly keepDaily?: string;
  readonly keepWeekly?: string;
  readonly keepMonthly?: string;
}

const NO_TARGET = fault(
  "not-found",
  "The cluster has no backup target",
  "Add one with `orch backup add`.",
);

/** `orch backup add NAME REPOSITORY` */
export async function backupAdd(
  context: CommandContext,
  name: string,
  repository: string,
  flags: AddFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  const everyMs = readEveryMs("--every", flags.every);
  const verifyEveryMs = readEveryMs("--verify-every", flags.verifyEvery);
  const keep = {
    last: readCount("last", flags.keepLast, 1),
    daily: readCount("daily", flags.keepDaily, 0),
    weekly: readCount("weekly", flags.keepWeekly, 0),
    monthly: readCount("monthly", flags.keepMonthly, 0),
  };
  const body = {
    repository,
    everyMs,
    verifyEveryMs,
    keep,
    credentials: await readCredentials(repository, flags, true, (earlier) =>
      opensRepository(context, repository, earlier),
    ),
  };
  const added = await resultOf(
    context,
    client.askLines("/v1/backup-targets/{name}", { name, body }),
  );
  const target = (await client.get("/v1/backup-targets")).find((each) => each.name === name);
  if (json) return printJson({ ...target, ...added });
  if (quiet || target === undefined) return print(name);
  const when = target.everyMs === null ? "only with `orch backup run`" : `every ${everyOf(target)}`;
  note(
    `${added.isNew ? "Created" : "Opened"} the repository ${target.repository}. It gets a backup ${when}.`,
  );
  if (added.otherClusters.length > 0)
    note(
      `It also has backups of cluster ${someInWords(added.otherClusters)}, which stay. \`orch cluster restore --from\` restores them.`,
    );
  if (body.credentials.s3?.sessionToken !== undefined)
    note("Warning: the keys have a session token. Backups will fail when it expires.");
  noteGaps({ ...target, ...added });
  note(
    "Keep the address, the password and any keys outside the cluster. Without them, nobody can restore it.",
  );
}

function readEveryMs(flag: string, text: string | undefined): number | null | undefined {
  if (text === undefined) return undefined;
  if (text === "never") return null;
  const everyMs = parseSpanMs(text === "daily" ? "1d" : text);
  if (everyMs !== null && everyMs >= 10_000) return Math.round(everyMs);
  throw usageError(`Invalid ${flag} "${text}"`, "Give at least 10s, such as 6h or 7d, or never.");
}

function readCount(rule: string, text: string | undefined, least: number): number | undefined {
  if (text === undefined) return undefined;
  if (/^\d{1,6}$/u.test(text) && Number(text) >= least) return Number(text);
  throw usageError(`Invalid --keep-${rule} "${text}"`, `Give a whole number from ${least} on.`);
}

function everyOf({ everyMs }: Pick<BackupTargetView, "everyMs">): string {
  if (everyMs === null) return "never";
  const units = Object.entries({ d: 86_400_000, h: 3_600_000, m: 60_000 });
  const [unit, unitMs] = units.find(([, ms]) => everyMs % ms === 0) ?? ["s", 1_000];
  return `${everyMs / unitMs}${unit}`;
}

function noteGaps(target: BackupTargetView): void {
  const { name, repository, uncovered, isRestoring, onNode, damage, hasForeign } = target;
  if (onNode !== undefined)
    note(
      `Warning: ${name} is on a disk of ${onNode}, and would be lost with that machine. Add a target elsewhere.`,
    );
  if (damage !== undefined)
    note(`Warning: the backups in ${name} are damaged. \`orch status\` says how to repair them.`);
  if (hasForeign)
    note(`Warning: ${name} has backups that this cluster has not made. \`orch status\` says more.`);
  for (const each of uncovered)
    note(`${each.name} is not backed up to ${name}, because ${each.reason}.`);
  if (isRestoring)
    note(
      `Warning: ${name} gets no backups until \`orch cluster restore --from ${repository}\` is complete.`,
    );
}

/** `orch backup ls` */
export async function backupLs({ client, json, quiet }: CommandContext): Promise<void> {
  const targets = await client.get("/v1/backup-targets");
  if (json) return printJson(targets);
  if (quiet) return targets.forEach(({ name }) => print(name));
  if (targets.length === 0) return note(`${NO_TARGET.message}. ${NO_TARGET.hint}`);
  const age = (at: string | null): string =>
    at ? `${formatAge(client.dateMs - Date.parse(at))} ago` : "never";
  const rows = targets.map((target) => {
    const { name, savedAt, volumes, repository } = target;
    const times = volumes.flatMap((each) => each.savedAt ?? []).toSorted();
    const oldest = times[0] === undefined ? "-" : age(times[0]);
    return [
      name,
      everyOf(target),
      age(savedAt),
      `${times.length}/${volumes.length}`,
      oldest,
      repository,
    ];
  });
  printTable(["NAME", "EVERY", "STATE SAVED", "VOLUMES SAVED", "OLDEST", "REPOSITORY"], rows);
  const proofs = targets.flatMap(({ name, verifyEveryMs, proofs: all }) =>
    all.map(({ job, provenAt, tookMs, omitted, failure }) => [
      job,
      name,
      everyOf({ everyMs: verifyEveryMs }),
      age(provenAt),
      tookMs === null ? "-" : formatAge(tookMs),
      failure === null
        ? omitted.map((each) => `without ${each}`).join(", ")
        : `the last try has failed: ${failure}`,
    ]),
  );
  if (proofs.length > 0) {
    print("");
    printTable(["JOB", "TARGET", "VERIFY EVERY", "PROVEN", "TOOK", "MESSAGE"], proofs);
  }
  targets.forEach(noteGaps);
}

/** `orch backup ls NAME` */
export async function snapshotLs(context: CommandContext, name: string): Promise<void> {
  const { client, json, quiet } = context;
  const lines = await client.lines(
    "/v1/backup-targets/{name}/snapshots",
    { name },
    new AbortController().signal,
    client.timeoutMs,
  );
  const snapshots = await resultOf(context, lines);
  if (json) return printJson(snapshots);
  if (quiet) return snapshots.forEach(({ id }) => print(id));
  const rows = snapshots.map((each) => [
    each.id.slice(0, 8),
    timeOf(each),
    each.cluster.slice(0, 12) + (each.otherWriter ? ` (${each.otherWriter})` : ""),
    bytes(each.bytes),
    String(each.version ?? "-"),
    each.hasWorked === undefined ? "-" : each.hasWorked ? "worked" : "unproven",
    each.jobs === null
      ? volumesInWords(each.volumes)
      : `the state, with ${counted(each.jobs, "job")}`,
  ]);
  printTable(["ID", "TIME", "CLUSTER", "SIZE", "VERSION", "SERVICES", "CONTENT"], rows);
}

/** `orch backup run [NAME]` */
export async function backupRun(
  context: CommandContext,
  chosen: string | undefined,
): Promise<void> {
  const { client, json, quiet } = context;
  const targets = (await client.get("/v1/backup-targets")).filter(
    ({ name }) => name === (chosen ?? name),
  );
  const names = chosen === undefined ? targets.map(({ name }) => name) : [chosen];
  if (names.length === 0) throw new OrchError(NO_TARGET);
  const indexes: number[] = [];
  for (const name of names) {
    const { version } = await client.write("POST /v1/backup-targets/{name}/run", { name });
    indexes.push(present(version, "a round has operations"));
  }
  const operations = await followOperations(context, ...indexes);
  const saved = new Set(operations.map(({ subject }) => subject));
  for (const { subject, phase } of operations) if (phase !== "done") saved.delete(subject);
  const after = (await client.get("/v1/backup-targets")).filter(({ name }) => names.includes(name));
  // A new backup may rely on the damaged files.
  const isSound = after.every(({ damage }) => damage === undefined);
  if (json) printJson(operations);
  else if (!quiet && isSound) for (const subject of saved) note(`Saved ${subject}.`);
  if (!json) after.forEach(noteGaps);
  requireDone(operations);
}

/** `orch backup run [NAME] --job JOB`. It reads no target, because a token may not. */
export async function backupJob(
  context: CommandContext,
  name: string,
  target: string | undefined,
): Promise<void> {
  const { client, json, quiet } = context;
  const { version } = await client.write("POST /v1/jobs/{name}/backup", { name, body: { target } });
  const operations = await followOperations(context, present(version, "a backup has operations"));
  const saved = operations.filter(({ phase }) => phase === "done");
  if (json) printJson(operations);
  else if (!quiet) for (const each of saved) note(`Saved ${each.subject} to ${each.backupTarget}.`);
  requireDone(operations);
}

/** `orch backup accept NAME` */
export async function backupAccept(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const written = await client.write("POST /v1/backup-targets/{name}/accept", { name });
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(
    written.changed
      ? `The reported backups in ${name} now age out like this cluster's own. Any that the other writer has made since this cluster's last backup are not accepted yet: \`orch backup run ${name}\` looks for them.`
      : `No backups of another writer are known in ${name}. \`orch backup run ${name}\` looks for them.`,
  );
}

/** `orch backup rm NAME` */
export async function backupRm(
  { client, json, quiet }: CommandContext,
  name: string,
): Promise<void> {
  const written = await client.remove("/v1/backup-targets/{name}", { name });
  if (json) return printJson(written);
  if (quiet) return print(name);
  note(
    `The target ${name} was removed, with its password and keys. Its repository stays as it is.`,
  );
}
