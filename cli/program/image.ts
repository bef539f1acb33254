import type { Command } from "commander";
import { withContext } from "../context.ts";

export function addImage(program: Command): void {
  const image = program
    .command("image")
    .summary("manage the images that the nodes hold")
    .description(
      "Manages the images that the nodes hold. With them, a task can start on any node without a registry.",
    )
    .commandsGroup("Jobs:");
  image
    .command("push")
    .description(
      "send images from this machine's Docker to the cluster; only missing layers travel",
    )
    .argument("<image...>")
    .action(async (names: string[], _flags: unknown, command: Command) => {
      const { imagePush } = await import("../commands/jobs/image.ts");
      await withContext(command, (context) => imagePush(context, names));
    });
  image
    .command("ls")
    .description("list the images, with their jobs and the nodes that hold them")
    .action(async (_flags: unknown, command: Command) => {
      const { imageLs } = await import("../commands/jobs/image.ts");
      await withContext(command, imageLs);
    });
  image
    .command("outdated")
    .description("list the services whose tag has moved, or has a newer version; changes nothing")
    .action(async (_flags: unknown, command: Command) => {
      const { imageOutdated } = await import("../commands/jobs/image.ts");
      await withContext(command, imageOutdated);
    });
  image
    .command("rm")
    .description("delete the images with a name or key, except those that a job needs")
    .argument("<image...>")
    .action(async (names: string[], _flags: unknown, command: Command) => {
      const { imageRm } = await import("../commands/jobs/image.ts");
      await withContext(command, (context) => imageRm(context, names));
    });
}
