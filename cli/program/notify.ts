import { type Command, Option } from "commander";
import { RECEIVER_KINDS, RECEIVER_TOPICS } from "../../state/names.ts";
import type * as Notify from "../commands/cluster/notify.ts";
import { withContext } from "../context.ts";

const commands = (): Promise<typeof Notify> => import("../commands/cluster/notify.ts");

export function addNotify(program: Command): void {
  const notify = program
    .command("notify")
    .summary("get a message about each problem, by Slack, Discord, ntfy, e-mail or JSON")
    .description(
      "Sends a message when a problem of `orch status` has lasted, when it ends, and when a deployment or a scheduled run fails.",
    )
    .commandsGroup("Cluster:");
  notify
    .command("add")
    .description("add or replace a receiver, if it accepts a test message")
    .argument("<name>")
    .argument("<url>", "an http, https, smtp or smtps address; - reads it from stdin")
    .addOption(
      new Option("--kind <kind>", "how to send (default: by the address)").choices(RECEIVER_KINDS),
    )
    .option("--to <address...>", "the recipients of e-mail")
    .option("--from <address>", "the sender of e-mail (default: the login, or the first recipient)")
    .option("--after <duration>", "how long a problem must last (default: 30s)")
    .option("--every <duration>", "make it a heartbeat with this interval (default: 1m)")
    .addOption(
      new Option(
        "--also <topic...>",
        "also report successful deployments, or outdated images once a week",
      ).choices(RECEIVER_TOPICS),
    )
    .option("--no-test", "store it without a test message")
    .action(async (name: string, url: string, flags: Notify.AddFlags, command: Command) => {
      const { notifyAdd } = await commands();
      await withContext(command, (context) => notifyAdd(context, name, url, flags));
    });
  notify
    .command("ls")
    .description("list the receivers, and say whether they work")
    .action(async (_flags: unknown, command: Command) => {
      await withContext(command, (await commands()).notifyLs);
    });
  const named = [
    ["test", "send a test message, and check that every log holder could", "notifyTest"],
    ["rm", "remove a receiver", "notifyRm"],
  ] as const;
  for (const [verb, description, action] of named)
    notify
      .command(verb)
      .description(description)
      .argument("<name>")
      .action(async (name: string, _flags: unknown, command: Command) => {
        const run = (await commands())[action];
        await withContext(command, (context) => run(context, name));
      });
  notify
    .command("mute")
    .description("send nothing for a time; problems that outlast it are reported then")
    .argument("<duration>", "such as 2h, and at most 30d; 0 ends a mute")
    .argument("[name]", "the receiver (default: all)")
    .action(async (time: string, name: string | undefined, _flags: unknown, command: Command) => {
      const { notifyMute } = await commands();
      await withContext(command, (context) => notifyMute(context, time, name));
    });
}
