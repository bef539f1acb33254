import type { Command } from "commander";
import type { VolumeForgetFlags } from "../commands/volumes/forget.ts";
import type { VolumeRmFlags } from "../commands/volumes/volume-rm.ts";
import type { MoveFlags, OperationFlags } from "../commands/volumes/operations.ts";
import type { PruneFlags } from "../commands/volumes/prune.ts";
import type { RecoverFlags } from "../commands/volumes/recover.ts";
import { collect, withContext } from "../context.ts";
import { addSnapshotChoice } from "./backup.ts";
import type { VolumeRestoreFlags } from "../commands/volumes/from-backup.ts";

const VOLUME = "a name from `orch volume ls`, such as shop_db, shop:./uploads or shop.redis";
const DETACH = "do not wait; the cluster goes on with it";
const YES = "do not ask; without a terminal, this is needed";

export function addVolume(program: Command): void {
  const volume = program
    .command("volume")
    .summary("show, move, copy, recover or delete the data of services")
    .description(
      "Shows which node has the data of a service. A task with data runs only on that node.",
    )
    .commandsGroup("Jobs:");
  volume
    .command("ls")
    .description("list the volumes and folders with their nodes, sizes, copies and backups")
    .option("--kept", "list the copies, captures and old data that the nodes keep")
    .action(async ({ kept }: { readonly kept?: boolean }, command: Command) => {
      const { keptLs, volumeLs } = await import("../commands/volumes/volume.ts");
      await withContext(command, kept ? keptLs : volumeLs);
    });
  volume
    .command("inspect")
    .description("show where one volume is as JSON")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { volumeInspect } = await import("../commands/volumes/volume.ts");
      await withContext(command, (context) => volumeInspect(context, name));
    });
  addOperations(volume);
  volume
    .command("prune")
    .description(
      "delete old data that moves, recoveries and restores have kept, and unwanted copies; asks first",
    )
    .argument("[volume]", VOLUME)
    .option("--node <node>", "only the data on this node")
    .option("-y, --yes", YES)
    .action(async (name: string | undefined, flags: PruneFlags, command: Command) => {
      const { volumePrune } = await import("../commands/volumes/prune.ts");
      await withContext(command, (context) => volumePrune(context, name, flags));
    });
  volume
    .command("rm")
    .description("delete volumes with their data on all nodes, if no job uses them; asks first")
    .argument("[name...]", "a volume, or a folder in a job's home, such as shop:./uploads")
    .option("--anonymous", "delete the anonymous volumes of all removed jobs")
    .option("-y, --yes", YES)
    .action(async (names: string[], flags: VolumeRmFlags, command: Command) => {
      const { volumeRm } = await import("../commands/volumes/volume-rm.ts");
      await withContext(command, (context) => volumeRm(context, names, flags));
    });
  volume
    .command("forget")
    .description("give up data, so that its service can start on another node")
    .argument("<name>")
    .option("--slot <n>", "forget only the data of this replica")
    .option("--use <node>", "use the volume of this name on that node instead, even if it is old")
    .option("--ignore-found", "use no volume of this name that was found on another node")
    .action(async (name: string, flags: VolumeForgetFlags, command: Command) => {
      const { volumeForget } = await import("../commands/volumes/forget.ts");
      await withContext(command, (context) => volumeForget(context, name, flags));
    });
}

function addOperations(volume: Command): void {
  const add = (name: string, description: string): Command =>
    volume
      .command(name)
      .description(description)
      .argument("<volume>", VOLUME)
      .option("--slot <n>", "the replica, if each has its own data");
  add("move", "move a volume to another node, with its services and their other data")
    .argument("<node>", "name or id")
    .option(
      "--with <path>",
      "also move this absolute path of the machine; can be repeated",
      collect,
    )
    .option("-d, --detach", DETACH)
    .action(async (name: string, node: string, flags: MoveFlags, command: Command) => {
      const { volumeMove } = await import("../commands/volumes/operations.ts");
      await withContext(command, (context) => volumeMove(context, name, node, flags));
    });
  add("copy", "copy a volume to other nodes now; its services pause briefly")
    .option("-d, --detach", DETACH)
    .action(async (name: string, flags: OperationFlags, command: Command) => {
      const { volumeCopy } = await import("../commands/volumes/operations.ts");
      await withContext(command, (context) => volumeCopy(context, name, flags));
    });
  add("recover", "start from the newest copy of a volume; says what is lost, and asks first")
    .option("--from <node>", "use what this node keeps, even if the volume's own node is up")
    .option("--generation <name>", "which data, if the node keeps several versions")
    .option("-y, --yes", YES)
    .option("-d, --detach", DETACH)
    .action(async (name: string, flags: RecoverFlags, command: Command) => {
      const { volumeRecover } = await import("../commands/volumes/recover.ts");
      await withContext(command, (context) => volumeRecover(context, name, flags));
    });
  add("accept", "go on with data that is older, was made anew, or lacks writes").action(
    async (name: string, flags: OperationFlags, command: Command) => {
      const { volumeAccept } = await import("../commands/volumes/accept.ts");
      await withContext(command, (context) => volumeAccept(context, name, flags));
    },
  );
  addSnapshotChoice(
    add("restore", "return a volume, or one file or folder, to the time of a backup; asks first"),
  )
    .option(
      "--path <path>",
      "only this file or folder, while the services run; `orch backup files` lists them",
      collect,
    )
    .option(
      "--to <dir>",
      "put the files into this folder of your computer, and leave the volume alone",
    )
    .option("--from <name>", "the backup target (default: the one with its latest backup)")
    .option("--node <node>", "where the data goes (default: where it is)")
    .option("-y, --yes", YES)
    .option("-d, --detach", DETACH)
    .action(async (name: string, flags: VolumeRestoreFlags, command: Command) => {
      const restore =
        (flags.path ?? flags.to) === undefined
          ? (await import("../commands/volumes/from-backup.ts")).volumeRestore
          : (await import("../commands/volumes/files.ts")).restoreFiles;
      await withContext(command, (context) => restore(context, name, flags));
    });
  add("cancel", "end a move, copy, recovery, backup or restore; the data stays as it was").action(
    async (name: string, flags: OperationFlags, command: Command) => {
      const { volumeCancel } = await import("../commands/volumes/operations.ts");
      await withContext(command, (context) => volumeCancel(context, name, flags));
    },
  );
}
