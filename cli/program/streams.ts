import type { Command } from "commander";
import type { ExecFlags } from "../commands/jobs/exec.ts";
import type { StatsFlags } from "../commands/jobs/stats.ts";
import type { CopyFlags } from "../commands/jobs/cp.ts";
import { collect, flagsOf, withContext, withTarget } from "../context.ts";

/** The commands that connect with running tasks. */

const TARGET = "a task id, JOB.SERVICE.N, or JOB.SERVICE for its first running task";

export function addStreams(program: Command): void {
  addExec(program);
  program
    .command("attach")
    .summary("connect the terminal with a task")
    .description("Connects stdin, stdout and stderr with a container itself.")
    .argument("<target>", TARGET)
    .action(async (target: string, _flags: unknown, command: Command) => {
      const { attach } = await import("../commands/jobs/exec.ts");
      await withTarget(command, target, "changes", (context, full) => attach(context, full));
    });
  program
    .command("cp")
    .summary("copy files between this machine and a task")
    .description(
      "Copies a file or folder between this machine and a task. Write the path in the task as TARGET:PATH. The path - means a tar stream on stdin or stdout.",
    )
    .argument("<source>", "the file or folder to copy")
    .argument("<destination>", "a folder to copy it into, or its new path")
    .option("-a, --archive", "keep the numeric owners; a copy to this machine needs root for that")
    .option("--chown <user[:group]>", "give the copy in the task this owner, by name or number")
    .action(async (from: string, to: string, flags: CopyFlags, command: Command) => {
      const { cp } = await import("../commands/jobs/cp.ts");
      await withContext(command, (context) => cp(context, from, to, flags));
    });
  program
    .command("port-forward")
    .summary("reach ports of a task from this machine")
    .description(
      "Makes ports of a task available on 127.0.0.1, also ports that are not published. Ctrl-C ends this.",
    )
    .argument("<target>", "a task id, JOB.SERVICE.N, or JOB.SERVICE for all its tasks in turn")
    .argument("<port...>", "the task's port, or LOCAL:PORT for another port on this machine")
    .action(async (target: string, ports: string[], _flags: unknown, command: Command) => {
      const { portForward } = await import("../commands/jobs/port-forward.ts");
      await withTarget(command, target, "changes", (context, full) =>
        portForward(context, full, ports),
      );
    });
  program
    .command("stats")
    .summary("show what tasks use")
    .description("Shows the CPU, memory, network and disk use of running tasks, until Ctrl-C.")
    .argument("[job]", "show only the tasks of this JOB or JOB.SERVICE")
    .option("--no-stream", "print the figures only once")
    .action(async (job: string | undefined, flags: StatsFlags, command: Command) => {
      const { stats } = await import("../commands/jobs/stats.ts");
      await withContext(command, (context) => stats(context, job ?? null, flags));
    });
}

function addExec(program: Command): void {
  withExecOptions(program.command("exec"))
    .summary("run a command in a task")
    .description(
      "Runs a command in a running container, or beside a process, and ends with its exit code.",
    )
    .usage("[options] TARGET COMMAND…")
    .argument("<target>", TARGET)
    .argument("[command...]", "the command with its arguments; orch reads no options in it")
    .action(async (target: string, words: string[], flags: ExecFlags, command: Command) => {
      const { exec } = await import("../commands/jobs/exec.ts");
      // Only the command writes to stderr.
      const quiet = { ...flagsOf(command), quiet: true };
      await withTarget(
        command,
        target,
        "changes",
        (context, full) => exec(context, full, words, flags),
        quiet,
      );
    });
}

/** Adds the options that say how a command runs. */
export function withExecOptions(command: Command): Command {
  return command
    .option("-i, --interactive", "connect stdin (always on, as in Docker Compose)")
    .option("-t, --tty", "give the command a terminal (default: if orch itself runs in one)")
    .option("-T, --no-tty", "give the command no terminal")
    .option("-u, --user <user>", "run the command as this user")
    .option("-w, --workdir <folder>", "run the command in this folder of the task")
    .option(
      "-e, --env <key=value>",
      "set an environment variable; without a value, use the one of this shell (repeatable)",
      collect,
    );
}
