import type { Command } from "commander";
import type { AddFlags } from "../commands/cluster/backup-targets.ts";
import type { FilesFlags } from "../commands/volumes/files.ts";
import { collect, withContext } from "../context.ts";

export function addBackup(program: Command): void {
  const backup = program
    .command("backup")
    .summary("back up the cluster with all its data, to S3, SFTP or a shared folder")
    .description(
      "Backs up jobs, secrets, certificates, images, folders and data with restic. `orch cluster restore --from` and `orch volume restore` bring them back.",
    )
    .commandsGroup("Cluster:");
  addCredentials(backup.command("add"))
    .description("add a repository as a target, or change its settings")
    .argument("<name>")
    .argument(
      "<repository>",
      "s3:HOST/BUCKET, sftp:USER@HOST:/PATH, or a path that all nodes share",
    )
    .option("--every <duration>", "such as 6h or 7d, or never (default: daily)")
    .option("--verify-every <duration>", "verify each job so often, such as 7d (default: never)")
    .option("--keep-last <n>", "keep so many of the newest backups (default: 3)")
    .option("--keep-daily <n>", "also keep the last one of so many days (default: 7)")
    .option("--keep-weekly <n>", "also keep the last one of so many weeks (default: 4)")
    .option("--keep-monthly <n>", "also keep the last one of so many months (default: 6)")
    .action(async (name: string, repository: string, flags: AddFlags, command: Command) => {
      const { backupAdd } = await import("../commands/cluster/backup-targets.ts");
      await withContext(command, (context) => backupAdd(context, name, repository, flags));
    });
  backup
    .command("ls")
    .description("list the targets and the ages of their backups, or the snapshots of one")
    .argument("[name]")
    .action(async (name: string | undefined, _flags: unknown, command: Command) => {
      const { backupLs, snapshotLs } = await import("../commands/cluster/backup-targets.ts");
      await withContext(command, (context) =>
        name === undefined ? backupLs(context) : snapshotLs(context, name),
      );
    });
  addFiles(backup);
  backup
    .command("run")
    .description("back up everything now, and wait for it")
    .argument("[name]", "the target (default: all)")
    .option("--job <job>", "only the data of this job")
    .action(async (name: string | undefined, { job }: { job?: string }, command: Command) => {
      const { backupJob, backupRun } = await import("../commands/cluster/backup-targets.ts");
      await withContext(command, (context) =>
        job === undefined ? backupRun(context, name) : backupJob(context, job, name),
      );
    });
  addVerify(backup);
  backup
    .command("accept")
    .description("let the backups age out that another writer has made under this cluster's id")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { backupAccept } = await import("../commands/cluster/backup-targets.ts");
      await withContext(command, (context) => backupAccept(context, name));
    });
  backup
    .command("rm")
    .description("remove a target and its password; the repository stays")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { backupRm } = await import("../commands/cluster/backup-targets.ts");
      await withContext(command, (context) => backupRm(context, name));
    });
}

function addFiles(backup: Command): void {
  addSnapshotChoice(backup.command("files"))
    .description("list a folder of a volume as its backup has it, or a snapshot of its job")
    .argument("<volume>", "a name from `orch volume ls`")
    .argument("[path]", "from the top of the volume, or absolute as in its containers", ".")
    .option("--slot <n>", "the replica, if each has its own data")
    .option("--from <name>", "the backup target (default: the one with its latest backup)")
    .action(async (volume: string, path: string, flags: FilesFlags, command: Command) => {
      const { listFiles } = await import("../commands/volumes/files.ts");
      await withContext(command, (context) => listFiles(context, volume, path, flags));
    });
}

function addVerify(backup: Command): void {
  backup
    .command("verify")
    .summary("prove that each job works with its newest backup")
    .description(
      "Restores each job's newest backup into an isolated clone, waits until it works, runs its `x-orch.verify` commands, and removes it.",
    )
    .argument("[name]", "the target (default: all)")
    .option("--job <job>", "only this job; can be repeated", collect)
    .action(async (name: string | undefined, flags: { job?: string[] }, command: Command) => {
      const { backupVerify } = await import("../commands/cluster/backup-verify.ts");
      await withContext(command, (context) => backupVerify(context, name, flags));
    });
}

export function addCredentials(command: Command): Command {
  return command
    .option("--password-file <file>", "the password of the repository (default: ask)")
    .option(
      "--keys-file <file>",
      "sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY (default: these variables)",
    )
    .option("--ssh-key <file>", "the private key for an SFTP server")
    .option("--known-hosts <file>", "has the SFTP server's key (default: ~/.ssh/known_hosts)");
}

export function addSnapshotChoice(command: Command): Command {
  return command
    .option("--at <time>", "use the last backup up to this time, such as 2026-05-01T12:00Z or 2d")
    .option("--cluster <id>", "whose backups to use, if several clusters share the repository")
    .option("--snapshot <id>", "use this backup, even if a clone of the cluster has made it");
}
