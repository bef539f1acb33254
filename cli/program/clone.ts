import type { Command } from "commander";
import type { CloneFlags } from "../commands/jobs/job-clone.ts";
import { collect, withContext } from "../context.ts";

export function addClones(job: Command): void {
  job
    .command("clone")
    .summary("run an isolated copy of a job, with a copy of its data")
    .description(
      "Runs a second job with its own copy of the data. It has no published ports, and its schedules, backups and connections to the outside are off. `orch run --name NEW` tries a release on it, and `orch down -v NEW` deletes it.",
    )
    .argument("<job>")
    .argument("<new>", "the name of the clone")
    .option("--at <time>", "use the last snapshot or backup up to this time, such as 2d")
    .option("--snapshot <id>", "use this snapshot of `orch snapshot ls`")
    .option("--from <target>", "use a backup in this target")
    .option("--domain <name>", "give it the routes of the original's first domain under this one")
    .option("--allow <what>", "turn on outbound, schedules or backups; can be repeated", collect)
    .option("--without <service>", "leave out a service; can be repeated", collect)
    .action(async (of: string, name: string, flags: CloneFlags, command: Command) => {
      const { jobClone } = await import("../commands/jobs/job-clone.ts");
      await withContext(command, (context) => jobClone(context, of, name, flags));
    });
  for (const [verb, state] of Object.entries({ allow: "on", deny: "off" }))
    job
      .command(verb)
      .description(`turn ${state} a clone's connections to the outside, schedules or backups`)
      .argument("<job>")
      .argument("<what...>", "outbound, schedules or backups")
      .action(async (name: string, words: string[], _flags: unknown, command: Command) => {
        const { jobAllow } = await import("../commands/jobs/job-clone.ts");
        await withContext(command, (context) => jobAllow(context, name, words, verb === "allow"));
      });
  job
    .command("rename")
    .description("give a job a new name; it stops while its data is copied")
    .argument("<job>")
    .argument("<new>")
    .option("-y, --yes", "do not ask")
    .action(async (of: string, name: string, flags: { yes?: boolean }, command: Command) => {
      const { jobRename } = await import("../commands/jobs/job-clone.ts");
      await withContext(command, (context) => jobRename(context, of, name, flags));
    });
}
