import type { Command } from "commander";
import type { VolumeForgetFlags } from "../commands/volume.ts";
import { withContext } from "../context.ts";

export function addVolume(program: Command): void {
  const volume = program
    .command("volume")
    .summary("show which node has the data of a service")
    .description(
      "Shows which node has the data of a service. A task with data runs only on that node.",
    )
    .commandsGroup("Jobs:");
  volume
    .command("ls")
    .description("list the volumes and paths that tie tasks to a node")
    .action(async (_flags: unknown, command: Command) => {
      const { volumeLs } = await import("../commands/volume.ts");
      await withContext(command, volumeLs);
    });
  volume
    .command("inspect")
    .description("show where one volume is as JSON")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { volumeInspect } = await import("../commands/volume.ts");
      await withContext(command, (context) => volumeInspect(context, name));
    });
  volume
    .command("forget")
    .description("give up data: its service can then start on any node, without the data")
    .argument("<name>")
    .option("--slot <n>", "forget only the data of this replica")
    .action(async (name: string, flags: VolumeForgetFlags, command: Command) => {
      const { volumeForget } = await import("../commands/volume.ts");
      await withContext(command, (context) => volumeForget(context, name, flags));
    });
}
