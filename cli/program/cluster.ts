import { Argument, type Command, Option } from "commander";
import type { BackupFlags } from "../commands/cluster/backup.ts";
import type { RestoreFlags } from "../commands/cluster/restore.ts";
import { handToNode, withAnyRelease, withContext } from "../context.ts";
import type { ImportFlags } from "../import/swarm.ts";
import type { UpgradeFlags } from "../upgrade/upgrade.ts";
import { addCredentials, addSnapshotChoice } from "./backup.ts";

export function addCluster(program: Command): void {
  const cluster = program
    .command("cluster")
    .summary("show the state of the cluster, back it up and restore it")
    .description("Manages the cluster as a whole.")
    .commandsGroup("Cluster:");
  cluster
    .command("status")
    .description("show the manager, the voters and the quorum")
    .action(async (_flags: unknown, command: Command) => {
      const { clusterStatus } = await import("../commands/cluster/cluster.ts");
      await withAnyRelease(command, clusterStatus);
    });
  cluster
    .command("transfer")
    .description("make another voter the manager")
    .argument("[node]", "name or id (default: the most up-to-date voter)")
    .action(async (node: string | undefined, _flags: unknown, command: Command) => {
      const { clusterTransfer } = await import("../commands/cluster/cluster.ts");
      await withContext(command, (context) => clusterTransfer(context, node ?? null));
    });
  cluster
    .command("release")
    .description(
      "replace the tasks of lost nodes now, without waiting for the mass-failure hold to end",
    )
    .action(async (_flags: unknown, command: Command) => {
      const { clusterRelease } = await import("../commands/cluster/cluster.ts");
      await withContext(command, clusterRelease);
    });
  cluster
    .command("degraded")
    .description("show or choose what is done about nodes that work badly")
    .addArgument(
      new Argument(
        "[policy]",
        "`treat` lets other nodes take their work, and `report` only names them",
      ).choices(["treat", "report"]),
    )
    .action(async (policy: "treat" | "report" | undefined, _flags: unknown, command: Command) => {
      const { clusterDegraded } = await import("../commands/cluster/cluster.ts");
      await withContext(command, (context) => clusterDegraded(context, policy));
    });
  addUpgrades(cluster);
  addRecovery(cluster);
}

function addUpgrades(cluster: Command): void {
  cluster
    .command("upgrade")
    .description("install another version of orch on all nodes, one after the other")
    .argument(
      "[file...]",
      "a .deb or .tar.gz for each architecture and kind of installation (default: copies of this orch)",
    )
    .option("--allow-downgrade", "send copies of this orch even if the nodes' build may be newer")
    .option(
      "--start-timeout <duration>",
      "a node goes back if the new version is not healthy after this time",
      "40s",
    )
    .action(async (files: string[], flags: UpgradeFlags, command: Command) => {
      const { clusterUpgrade } = await import("../upgrade/upgrade.ts");
      await withAnyRelease(command, (context) => clusterUpgrade(context, files, flags));
    });
  cluster
    .command("finalize")
    .description("end an upgrade: allow the new features, and give up the way back")
    .option("-y, --yes", "do not ask, even if a port that answers closes")
    .action(async (flags: { yes?: boolean }, command: Command) => {
      const { clusterFinalize } = await import("../commands/cluster/finalize.ts");
      await withAnyRelease(command, (context) => clusterFinalize(context, flags));
    });
}

function addRecovery(cluster: Command): void {
  cluster
    .command("backup")
    .description("write all current jobs, configs, secrets and tasks to an encrypted file")
    .argument("<file>", "the file to create or replace, or - for stdout")
    .option("--passphrase-file <file>", "the passphrase that encrypts the backup (default: ask)")
    .addOption(
      new Option("--plain", "encrypt nothing, and leave out the secrets").conflicts(
        "passphraseFile",
      ),
    )
    .action(async (file: string, flags: BackupFlags, command: Command) => {
      const { clusterBackup } = await import("../commands/cluster/backup.ts");
      await withAnyRelease(command, (context) => clusterBackup(context, file, flags));
    });
  const restore = cluster
    .command("restore")
    .description("restore the jobs, configs and secrets that the cluster does not have")
    .argument("[file]", "the backup, or - for stdin")
    .option("--dry-run", "only show what would be restored")
    .option("--isolated", "as a trial: no outside connections, schedules, backups or messages")
    .option("--passphrase-file <file>", "the passphrase of the backup (default: ask)")
    .option(
      "--from <repository>",
      "use a repository of `orch backup`, which also has data and images",
    )
    .option("--install", "install HAProxy where the ingress needs it, without asking")
    .option("-y, --yes", "replace absolute paths of the nodes without asking");
  addCredentials(addSnapshotChoice(restore)).action(
    async (file: string | undefined, flags: RestoreFlags, command: Command) => {
      const { clusterRestore } = await import("../commands/cluster/restore.ts");
      await withContext(command, (context) => clusterRestore(context, file, flags));
    },
  );
  cluster
    .command("recover")
    .description("turn one surviving node into a new cluster after the quorum is lost for good")
    .helpOption(false)
    .allowUnknownOption()
    .allowExcessArguments()
    .action(async (_flags: unknown, command: Command) => {
      // main.ts handles this command itself, unless a global flag comes before `cluster`.
      await handToNode(command, "cluster recover", ["recover", ...command.args]);
    });
}

export function addImport(program: Command): void {
  program
    .command("import")
    .description("move a running Docker Swarm to orch")
    .commandsGroup("Cluster:")
    .command("swarm")
    .summary("show what will differ, write Compose files, and move services if asked")
    .description(
      "Reads a Swarm, shows what will differ in orch, and writes one Compose file for each stack. Only --move changes a cluster. Run it on a manager of the Swarm.",
    )
    .argument("[name...]", "stacks and services (default: all)")
    .option("--from <address>", "the Docker socket of a manager", "unix:///var/run/docker.sock")
    .option("--out <folder>", "where to write the Compose files", "swarm-stacks")
    .option("--move", "start the services in orch, and stop them in Swarm")
    .option("--secrets <folder>", "read each secret from the file with its name, instead of asking")
    .option("--discard-anonymous-volumes", "also move services that lose an anonymous volume")
    .action(async (names: string[], flags: ImportFlags, command: Command) => {
      const { importSwarm } = await import("../import/swarm.ts");
      await withContext(command, (context) => importSwarm(context, names, flags));
    });
}
