import { Argument, Command, CommanderError, Option } from "commander";
import { ERRORS, fault, faultOf } from "../../lib/errors.ts";
import { refuseWrongWords } from "../../lib/strict-help.ts";
import { exampleFile, releaseNumber } from "../../runtime/installation.ts";
import type { Shell } from "../completion/scripts.ts";
import type { StopFlags } from "../commands/jobs/stop.ts";
import type { DevFlags } from "../commands/machine/dev.ts";
import type { EventFlags } from "../commands/cluster/events.ts";
import type { LogFlags } from "../commands/jobs/logs.ts";
import { collect, flagsOf, withContext, withTarget } from "../context.ts";
import { usageError } from "../errors.ts";
import { separateExec } from "./exec-words.ts";
import { addJobHistory, addJobVerbs, addTask } from "./history.ts";
import { commandPath, fullHelp, helpStyle } from "./help.ts";
import { addCluster, addImport } from "./cluster.ts";
import { addConfig, addRegistry, addSecret } from "./config.ts";
import { addContext } from "./context.ts";
import { addDoctor } from "./doctor.ts";
import { addFetch, addRun } from "./run.ts";
import { addStreams } from "./streams.ts";
import { usageFault } from "./usage-hint.ts";
import { addNetwork } from "./network.ts";
import { addNode } from "./node.ts";
import { addImage } from "./image.ts";
import { addCert, addDomain, addIngress } from "./ingress.ts";
import { addPage, addStatus, addUi } from "./ui.ts";
import { addSnapshot } from "./snapshot.ts";
import { addVolume } from "./volume.ts";
import { addWhy } from "./why.ts";
import { addDown, addPromote, addTrigger, oneOffHint } from "./daily.ts";
import { addKey } from "./key.ts";
import { addNotify } from "./notify.ts";
import { addToken } from "./token.ts";
import { addBackup } from "./backup.ts";
import { addClones } from "./clone.ts";
import { addEnv } from "./env.ts";
import { addDeployments, addGit } from "./git.ts";

// The module of a command is imported only when the command runs, so that `orch ps` starts quickly.

/**
 * Runs the command in `words`, which come after `orch` on the command line, and sets the exit code.
 * Never throws.
 */
export async function runCli(words: readonly string[]): Promise<void> {
  const { printFault } = await import("../output/output.ts");
  // In `orch logs -f | head`, the reader of the pipe ends first. This is not an error.
  process.stdout.on("error", ({ code, message }: NodeJS.ErrnoException) => {
    if (code === "EPIPE") process.exit(0);
    const hint = "The command may have had its effect, so check that before you repeat it.";
    printFault(fault("data-unwritable", `Cannot write the output: ${message}`, hint), false);
    process.exit(1);
  });
  const program = buildProgram();
  try {
    if (words.length === 0) program.outputHelp();
    else await program.parseAsync(separateExec(program, words), { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return;
    if (error instanceof CommanderError && error.code === "commander.help") {
      process.exitCode = ERRORS.usage.exit;
      return;
    }
    const reason =
      error instanceof CommanderError ? usageFault(program, words, error) : faultOf(error);
    const options = words.includes("--") ? words.slice(0, words.indexOf("--")) : words;
    const hint = reason.code === "usage" ? oneOffHint(program, options, reason.hint) : reason.hint;
    printFault({ ...reason, hint }, options.includes("--json"));
    process.exitCode = ERRORS[reason.code].exit;
  }
}

const NOTES = `
Cluster:     --host or --context, otherwise ORCH_HOST or ORCH_CONTEXT, otherwise the current context,
             otherwise this machine's node, otherwise a running \`orch dev\`
Exit codes:  0 done, 1 failed, 2 the plan has changes, 64 wrong usage, 69 no node can be reached,
             70 bug in orch, 75 no manager answered in time, 77 not allowed, 130 Ctrl-C

Stop a node: \`orch node stop\`. Its tasks keep running. To move them away first, run
             \`orch node drain NODE\`. To remove the node, run \`orch node leave\`.
`;

function tryIt(): string {
  return `Try it: orch dev ${exampleFile().replace(`${process.cwd()}/`, "")}`;
}

export function buildProgram(): Command {
  const program = new Command("orch")
    .description("Runs containers on a cluster of machines.")
    .usage("<command> [options]")
    .version(releaseNumber(), "-V, --version", "print the version")
    .helpOption("-h, --help", "show help for orch or for a command")
    .helpCommand(false)
    .option(
      "--host <addresses>",
      "the nodes to talk to, separated by commas, each as ssh://user@node, https://node:port, unix:///path or http://address:port",
    )
    .option(
      "--context <name>",
      "the cluster to talk to, by its name in `orch context ls` (also ORCH_CONTEXT)",
    )
    .option(
      "--token <token>",
      "a token of `orch token create`, or the admin token for an http address; use - to read it from stdin (also ORCH_TOKEN)",
    )
    .option("--token-file <file>", "a file that contains the token")
    .option("--json", "print results and errors as JSON")
    .option("-q, --quiet", "print only ids or names")
    .option(
      "--timeout <duration>",
      "how long to wait for the cluster to answer (default 30s), or for a job to run or a node to leave (default 5m)",
    )
    .addHelpText("after", tryIt)
    .configureHelp(helpStyle())
    .configureOutput({ outputError: () => undefined })
    .exitOverride()
    .on("beforeAllHelp", refuseWrongWords)
    .hook("preAction", (_program, command) => refuseEmpty(command));
  addCommands(program);
  removeHelpCommands(program);
  return program;
}

function addCommands(program: Command): void {
  program.commandsGroup("Jobs:");
  addRun(program);
  addStop(program);
  addDown(program);
  addStart(program);
  addJobVerbs(program);
  addPs(program);
  addLogs(program);
  addStreams(program);
  addJob(program);
  addTask(program);
  addVolume(program);
  addSnapshot(program);
  addEnv(program);
  addGit(program);
  addImage(program);
  addWhy(program);
  addNetwork(program);
  addConfig(program);
  addSecret(program);
  addRegistry(program);
  program.commandsGroup("Cluster:");
  addStatus(program);
  addNotify(program);
  addToken(program);
  addNode(program);
  addCluster(program);
  addKey(program);
  addBackup(program);
  addImport(program);
  addEvents(program);
  addUi(program);
  program.commandsGroup("HTTPS:");
  addIngress(program);
  addDomain(program);
  addCert(program);
  addPage(program);
  program.commandsGroup("This machine:");
  addContext(program);
  addDoctor(program);
  addDev(program);
  addVersion(program);
  addCompletion(program);
  addHelp(program);
}

/**
 * Refuses empty arguments and names of nodes, because they usually come from an unset variable in
 * a script. For other options, an empty value can mean the default.
 */
function refuseEmpty(command: Command): void {
  const argument = command.registeredArguments.find((_, at) => command.processedArgs[at] === "");
  const option = command.options.find((each) => {
    const value: unknown = command.getOptionValue(each.attributeName());
    return each.flags.endsWith("<node>") && [value].flat().includes("");
  });
  const title = argument ? `argument <${argument.name()}>` : option && `option --${option.name()}`;
  if (title === undefined) return;
  const names: string[] = [];
  for (let named: Command | null = command; named !== null; named = named.parent)
    names.unshift(named.name());
  throw usageError(`The ${title} of \`${names.join(" ")}\` is empty`);
}

/** Removes the command `help` from each group, because every command has the option `--help`. */
function removeHelpCommands(command: Command): void {
  for (const child of command.commands) removeHelpCommands(child.helpCommand(false));
}

function addStop(program: Command): void {
  program
    .command("stop")
    .summary("stop a job, a service or a task")
    .description("Stops a job or a service. If you stop a single task, a new task replaces it.")
    .argument(
      "[target]",
      "JOB, JOB.SERVICE, JOB.SERVICE.N or a task id (default: this folder's job)",
    )
    .option("-y, --yes", "do not ask before a whole job is stopped; orch asks only on a terminal")
    .option("--wait", "wait until the tasks have ended")
    .action(async (target: string | undefined, flags: StopFlags, command: Command) => {
      const { stop } = await import("../commands/jobs/stop.ts");
      await withTarget(command, target, "changes", (context, full) => stop(context, full, flags));
    });
}

function addStart(program: Command): void {
  program
    .command("start")
    .summary("start a stopped job or service again")
    .description(
      "Lets a stopped job or service run again, as it was. Services that have completed do not run again.",
    )
    .argument("[target]", "JOB or JOB.SERVICE (default: this folder's job)")
    .action(async (target: string | undefined, _flags: unknown, command: Command) => {
      const { start } = await import("../commands/jobs/start.ts");
      await withTarget(command, target, "changes", (context, full) => start(context, full));
    });
}

function addPs(program: Command): void {
  program
    .command("ps")
    .summary("list tasks")
    .description("Lists the tasks on all nodes.")
    .argument("[job]", "list only the tasks of this JOB or JOB.SERVICE")
    .option("-a, --all", "include tasks that have ended")
    .option("--node <node>", "list only the tasks on this node (name or id)")
    .option("-w, --watch", "keep the list up to date until Ctrl-C")
    .action(
      async (
        job: string | undefined,
        { all = false, node, watch = false }: { all?: boolean; node?: string; watch?: boolean },
        command: Command,
      ) => {
        const { ps } = await import("../commands/jobs/ps.ts");
        await withContext(command, (context) =>
          ps(context, { job: job ?? null, all, node: node ?? null, watch }),
        );
      },
    );
}

function addLogs(program: Command): void {
  program
    .command("logs")
    .summary("show the output of tasks")
    .description(
      "Shows the output of tasks on all nodes, merged by time. --since, --until and --grep also search the tasks that have ended.",
    )
    .argument(
      "[target]",
      "JOB, JOB.SERVICE, JOB.SERVICE.N or a task id (default: this folder's job)",
    )
    .option("-f, --follow", "keep printing new output, also that of new tasks")
    .option("-n, --tail <lines>", "print only the last <lines> lines of each task")
    .option(
      "--since <time>",
      "print only lines since this time: an ISO time, or 10m for 10 minutes ago",
    )
    .option("--until <time>", "print only lines before this time")
    .option("--grep <text>", "print only lines that contain this text, with the same case")
    .option("-t, --timestamps", "show the time of each line")
    .option(
      "--env-file <file>",
      "read variables from this file instead of .env (repeatable)",
      collect,
    )
    .action(async (target: string | undefined, flags: LogFlags, command: Command) => {
      const { logs } = await import("../commands/jobs/logs.ts");
      await withTarget(command, target, "reads", (context, full) => logs(context, full, flags));
    });
}

function addJob(program: Command): void {
  const job = program
    .command("job")
    .summary("list jobs; show, change or remove a job")
    .description("Lists jobs, shows their state and their versions, changes them and removes them.")
    .commandsGroup("Jobs:");
  job
    .command("ls")
    .description("list jobs")
    .action(async (_flags: unknown, command: Command) => {
      const { jobLs } = await import("../commands/jobs/job.ts");
      await withContext(command, jobLs);
    });
  job
    .command("status")
    .description("show the services and tasks of a job")
    .argument("[job]", "the job (default: this folder's job)")
    .action(async (name: string | undefined, _flags: unknown, command: Command) => {
      const { jobStatus } = await import("../commands/jobs/job.ts");
      await withTarget(command, name, "reads", (context, full) => jobStatus(context, full));
    });
  job
    .command("inspect")
    .description("show a job with all its settings as JSON")
    .argument("[job]", "the job (default: this folder's job)")
    .action(async (name: string | undefined, _flags: unknown, command: Command) => {
      const { jobInspect } = await import("../commands/jobs/job.ts");
      await withTarget(command, name, "reads", (context, full) => jobInspect(context, full));
    });
  job
    .command("export")
    .description("print a job as a Compose file, without the contents of secrets")
    .argument("[job]", "the job (default: this folder's job)")
    .action(async (name: string | undefined, _flags: unknown, command: Command) => {
      const { jobExport } = await import("../commands/jobs/job-export.ts");
      await withTarget(command, name, "reads", (context, full) => jobExport(context, full));
    });
  addJobHistory(job);
  addJobVerbs(job);
  addTrigger(job);
  addPromote(job);
  addClones(job);
  addDeployments(job);
  addFetch(job);
  job
    .command("rm")
    .description("remove stopped jobs with their tasks, containers and output; volumes stay")
    .argument("<job...>")
    .option("--force", "also remove jobs that run; they are stopped first")
    .action(async (names: string[], flags: { force?: boolean }, command: Command) => {
      const { jobRm } = await import("../commands/jobs/job-rm.ts");
      await withContext(command, (context) => jobRm(context, names, flags.force ?? false));
    });
}

function addEvents(program: Command): void {
  program
    .command("events")
    .summary("show what happened in the cluster")
    .description("Shows every change of tasks, nodes, jobs and configs, with its reason.")
    .option("-f, --follow", "keep printing new events")
    .option(
      "--since <index|time>",
      "print only events after this log index, or since this time: an ISO time, or 10m for 10 minutes ago",
    )
    .option("--job <job>", "print only events of this job")
    .action(async (flags: EventFlags, command: Command) => {
      const { events } = await import("../commands/cluster/events.ts");
      await withContext(command, (context) => events(context, flags));
    });
}

function addDev(program: Command): void {
  program
    .command("dev")
    .summary("run a whole cluster on this machine, for tests")
    .description(
      "Runs a cluster on this machine, with one process per node. Ctrl-C ends the cluster and its tasks.",
    )
    .argument("[file]", "a Compose file to run on the cluster")
    .option("--nodes <n>", "the number of nodes", "3")
    .addOption(
      new Option(
        "--driver <driver>",
        "run tasks only with this driver (default: process, and also docker if it is available)",
      ).choices(["docker", "process"]),
    )
    .action(async (file: string | undefined, flags: DevFlags, command: Command) => {
      const { dev } = await import("../commands/machine/dev.ts");
      await dev(file ?? null, flags, flagsOf(command));
    });
}

function addVersion(program: Command): void {
  program
    .command("version")
    .summary("print the version")
    .description("Prints the version and build of orch, and what it can read.")
    .action(async (_flags: unknown, command: Command) => {
      const { version } = await import("../commands/machine/version.ts");
      version(flagsOf(command));
    });
}

function addHelp(program: Command): void {
  program
    .command("help")
    .summary("explain a command, or list all of them")
    .description("Shows the daily commands, or the help of one command.")
    .argument("[command...]", "such as `ps` or `node drain`")
    .option("-a, --all", "list all commands, the global options and the exit codes")
    .action(async (words: string[], { all = false }: { all?: boolean }) => {
      if (all && words.length === 0) process.stdout.write(`${fullHelp(program)}${NOTES}`);
      // In `orch exec TARGET --help`, the option would be a command for the task.
      else await runCli([...commandPath(program, words), "--help"]);
    });
}

function addCompletion(program: Command): void {
  program
    .command("completion")
    .summary("print the script that lets a shell complete orch's commands")
    .description(
      "Prints the script that lets a shell complete commands, options, jobs, services and nodes.",
    )
    .addArgument(new Argument("<shell>").choices(["bash", "zsh", "fish"]))
    .addOption(new Option("--candidates", "used by the script").hideHelp())
    .action(async (shell: Shell, flags: { candidates?: true }) => {
      const { printCandidates, printScript } = await import("../commands/machine/completion.ts");
      if (flags.candidates) await printCandidates(program);
      else printScript(shell);
    });
}
