import type { Command } from "commander";
import type { VolumeForgetFlags } from "../commands/jobs/volume.ts";
import type { VolumeRmFlags } from "../commands/jobs/volume-rm.ts";
import { withContext } from "../context.ts";

export function addVolume(program: Command): void {
  const volume = program
    .command("volume")
    .summary("show where the data of services is, or delete it")
    .description(
      "Shows which node has the data of a service. A task with data runs only on that node.",
    )
    .commandsGroup("Jobs:");
  volume
    .command("ls")
    .description("list the volumes and paths that tie tasks to a node")
    .action(async (_flags: unknown, command: Command) => {
      const { volumeLs } = await import("../commands/jobs/volume.ts");
      await withContext(command, volumeLs);
    });
  volume
    .command("inspect")
    .description("show where one volume is as JSON")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { volumeInspect } = await import("../commands/jobs/volume.ts");
      await withContext(command, (context) => volumeInspect(context, name));
    });
  volume
    .command("rm")
    .description("delete volumes with their data on all nodes, if no job uses them; asks first")
    .argument("[name...]")
    .option("--anonymous", "delete the anonymous volumes of all removed jobs")
    .option("-y, --yes", "do not ask; without a terminal, this is needed")
    .action(async (names: string[], flags: VolumeRmFlags, command: Command) => {
      const { volumeRm } = await import("../commands/jobs/volume-rm.ts");
      await withContext(command, (context) => volumeRm(context, names, flags));
    });
  volume
    .command("forget")
    .description("give up data: its service can then start on any node, without the data")
    .argument("<name>")
    .option("--slot <n>", "forget only the data of this replica")
    .action(async (name: string, flags: VolumeForgetFlags, command: Command) => {
      const { volumeForget } = await import("../commands/jobs/volume.ts");
      await withContext(command, (context) => volumeForget(context, name, flags));
    });
}
