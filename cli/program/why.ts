import type { Command } from "commander";
import { withTarget } from "../context.ts";

const TASK = "a task, a slot such as shop.web.1, or JOB.SERVICE (a pending slot comes first)";

export function addWhy(program: Command): void {
  program
    .command("why")
    .helpGroup("Jobs:")
    .description("explain why a task is on its node, or why it is pending")
    .argument("<task>", TASK)
    .action(async (task: string, _flags: unknown, command: Command) => {
      const { why } = await import("../commands/jobs/why.ts");
      await withTarget(command, task, "reads", (context, full) => why(context, full));
    });
  program
    .command("why-not")
    .helpGroup("Jobs:")
    .description("explain why a task is not on a certain node")
    .argument("<task>", TASK)
    .argument("<node>", "the name or id of a node")
    .action(async (task: string, node: string, _flags: unknown, command: Command) => {
      const { whyNot } = await import("../commands/jobs/why.ts");
      await withTarget(command, task, "reads", (context, full) => whyNot(context, full, node));
    });
}
