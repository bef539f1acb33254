import type { Command } from "commander";
import type { BuildFlags } from "../commands/jobs/build.ts";
import type { PlanFlags } from "../commands/jobs/plan.ts";
import type { RunFlags } from "../commands/jobs/run.ts";
import { collect, withContext } from "../context.ts";
import { SHOW_VALUES } from "./history.ts";

export function addRun(program: Command): void {
  withJobOptions(program.command("run").alias("up"))
    .summary("run a Compose file or an image as a job")
    .description(
      "Submits a Compose file or an image as a job, and waits until it runs. Builds the images that the file describes, and sends the cluster those that only this machine has.",
    )
    .option("--no-wait", "do not wait until the job runs")
    .option("-d, --detach", "the same as --no-wait")
    .action(async (operands: string[], flags: RunFlags, command: Command) => {
      const { run } = await import("../commands/jobs/run.ts");
      await withContext(command, (context) => run(context, operands, flags));
    });
  withJobOptions(program.command("plan"))
    .summary("show what `orch run` would do")
    .description(
      "Shows what `orch run` would change, place, restart and stop, but changes nothing in the cluster. It builds images to compare them. The exit code is 2 if there are changes.",
    )
    .option(...SHOW_VALUES)
    .action(async (operands: string[], flags: PlanFlags, command: Command) => {
      const { plan } = await import("../commands/jobs/plan.ts");
      await withContext(command, (context) => plan(context, operands, flags));
    });
  withFileOptions(program.command("build"))
    .summary("build the images of a Compose file")
    .description(
      "Builds the images of a Compose file with the Docker of this machine, for the platforms of the cluster's nodes. It sends nothing; `orch run` does that.",
    )
    .argument("[service...]", "the services to build (default: all that have `build`)")
    .option("--pull", "pull newer base images")
    .option("--no-cache", "do not use the builder's cache")
    .option("--build-arg <key[=value]>", "set an argument of the builds (repeatable)", collect)
    .action(async (services: string[], flags: BuildFlags, command: Command) => {
      const { build } = await import("../commands/jobs/build.ts");
      await withContext(command, (context) => build(context, services, flags));
    });
}

export function addFetch(job: Command): void {
  job
    .command("fetch")
    .summary("fetch the files of a Compose project from its server")
    .description(
      "Fetches the Compose files from which a project runs on a node, with their `.env` and the other files that they need, into a folder with the project's name. `orch run --take-over` there turns the project into a job.",
    )
    .argument("<project>", "its name in `docker compose ls`")
    .option("--from <node>", "the node that has the project")
    .action(async (name: string, flags: { from?: string }, command: Command) => {
      const { jobFetch } = await import("../commands/jobs/job-fetch.ts");
      await withContext(command, (context) => jobFetch(context, name, flags));
    });
}

/** In `orch run --image redis redis-cli -h db`, the user did not ask for orch's help. */
function refuseCommandHelp(command: Command): void {
  const [first = "-"] = command.args;
  if (command.getOptionValue("image") === undefined || first.startsWith("-")) return;
  command.error("error: the command for the container has options, so it needs -- before it");
}

/** Adds the arguments and options that describe a job. */
function withJobOptions(command: Command): Command {
  return withFileOptions(command)
    .on("beforeAllHelp", () => refuseCommandHelp(command))
    .usage("[FILE|-] [options] | --image IMAGE [options] [-- command…]")
    .argument(
      "[file...]",
      "the Compose file, or - for stdin (default: compose.yaml in this folder or in one above it, with compose.override.yaml); with --image, the command to run in the container, after --",
    )
    .option(
      "--only <service>",
      "deploy this service, and leave the others as they run (repeatable)",
      collect,
    )
    .option("--take-over", "replace the same project under Docker Compose, and keep its data")
    .option("--from <node>", "the node that has the project (with --take-over)")
    .option("--ignore-compose", "start without the folders and anonymous volumes of that project")
    .option("--overwrite", "let your edits replace mounted files that a task has changed too")
    .option("--build", "build also if the inputs are unchanged, or the image could be pulled")
    .option("--no-build", "build nothing, and use the earlier builds")
    .option("--build-on <node>", "send the contexts to this node, and let its Docker build")
    .option("--pull [always]", "use the newest image of every tag, also for the bases of builds")
    .option("--no-snapshot", "go on without a snapshot, so that no rollback can return the data")
    .option("--image <image>", "run this image instead of a file")
    .option(
      "--type <type>",
      "service; batch: run until complete; system or system-batch: on each node (with --image)",
    )
    .option("--replicas <n>", "how many tasks to run (with --image)")
    .option("-p, --publish <[host:]port>", "publish a port (with --image, repeatable)", collect)
    .option(
      "--domain <domain[/path]>",
      "serve this domain over HTTPS (with --image, repeatable)",
      collect,
    )
    .option(
      "--domain-port <port>",
      "the container's port for --domain (default: the published one, or 80)",
    )
    .option(
      "-e, --env <key=value>",
      "set an environment variable (with --image, repeatable)",
      collect,
    )
    .option("--cpus <n>", "how many CPUs each task may use, such as 0.5 (with --image)")
    .option("--memory <size>", "how much memory each task may use, such as 256m (with --image)")
    .option(
      "--constraint <expression>",
      "run only on nodes that match, such as node.labels.disk==ssd (with --image, repeatable)",
      collect,
    );
}

/** Adds the options that choose the Compose files, and name their job. */
function withFileOptions(command: Command): Command {
  return command
    .option(
      "-f, --file <file>",
      "a Compose file; later files change earlier ones (repeatable)",
      collect,
    )
    .option(
      "--profile <name>",
      "also run the services of this profile; * means all (repeatable)",
      collect,
    )
    .option(
      "--env-file <file>",
      "read variables from this file instead of .env (repeatable)",
      collect,
    )
    .option("--local-env", "let your variables and env files win over those in the cluster")
    .option(
      "--name <job>",
      "the job's name (default: the name in the file, or else the name of the folder or image)",
    );
}
