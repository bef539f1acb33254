import type { Command } from "commander";
import { flagsOf, withContext } from "../context.ts";
import type { ImportFlags } from "../import/swarm.ts";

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
      await withContext(flagsOf(command), (context) => importSwarm(context, names, flags));
    });
}
