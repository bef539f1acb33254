import type { Command } from "commander";
import { withContext } from "../context.ts";

export function addNetwork(program: Command): void {
  program
    .command("service")
    .description("show the services of all jobs")
    .helpGroup("Networks:")
    .commandsGroup("Networks:")
    .command("ls")
    .description("list the services with their addresses, healthy tasks and ports")
    .action(async (_flags: unknown, command: Command) => {
      const { serviceLs } = await import("../commands/networks/network.ts");
      await withContext(command, serviceLs);
    });
  const network = program
    .command("network")
    .description("show which services reach each other")
    .helpGroup("Networks:")
    .commandsGroup("Networks:");
  network
    .command("ls")
    .description("list the networks with their services")
    .action(async (_flags: unknown, command: Command) => {
      const { networkLs } = await import("../commands/networks/network.ts");
      await withContext(command, networkLs);
    });
  network
    .command("inspect")
    .description("show the names and addresses in one network as JSON")
    .argument("<name>")
    .action(async (name: string, _flags: unknown, command: Command) => {
      const { networkInspect } = await import("../commands/networks/network.ts");
      await withContext(command, (context) => networkInspect(context, name));
    });
  network
    .command("ports")
    .description("list all ports that other machines can reach, and what each firewall does")
    .action(async (_flags: unknown, command: Command) => {
      const { networkPorts } = await import("../commands/networks/network.ts");
      await withContext(command, networkPorts);
    });
  network
    .command("filter")
    .description("make the ports that a take-over or an upgrade kept open obey the firewall")
    .argument("<job>")
    .action(async (job: string, _flags: unknown, command: Command) => {
      const { networkFilter } = await import("../commands/networks/network.ts");
      await withContext(command, (context) => networkFilter(context, job));
    });
  asCheck(
    network.command("check").description("check step by step whether a task reaches a service"),
  );
  asCheck(
    program
      .command("why-unreachable")
      .helpGroup("Networks:")
      .description("the same as `orch network check`"),
  );
}

function asCheck(check: Command): void {
  check
    .argument("<from>", "the caller: JOB.SERVICE, a slot or a task")
    .argument("<to>", "the name that the caller uses, with or without a TCP port, such as db:5432")
    .action(async (from: string, to: string, _flags: unknown, command: Command) => {
      const { networkCheck } = await import("../commands/networks/network.ts");
      await withContext(command, (context) => networkCheck(context, from, to));
    });
}
