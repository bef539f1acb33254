import type { Command } from "commander";
import type { AddFlags } from "../commands/jobs/git-add.ts";
import type * as Git from "../commands/jobs/git.ts";
import { collect, withContext } from "../context.ts";

const commands = (): Promise<typeof Git> => import("../commands/jobs/git.ts");
const YES = [
  "-y, --yes",
  "give the repository the grants that its file needs, without asking",
] as const;

export function addGit(program: Command): void {
  const git = program
    .command("git")
    .summary("deploy a job after each push to its repository")
    .description(
      "Makes a job follow a branch. The cluster builds and deploys each new commit, with the rights of a deploy token for that job.",
    )
    .commandsGroup("Jobs:");
  addGitAdd(git);
  git
    .command("ls")
    .description("list the jobs that follow a branch, and their previews")
    .action(async (_flags: unknown, command: Command) => {
      await withContext(command, (await commands()).gitLs);
    });
  git
    .command("log")
    .description("show how a commit was built, and what came of it")
    .argument("<job>")
    .argument("[commit]", "the start of its hash (default: the newest)")
    .action(async (job: string, commit: string | undefined, _flags: unknown, command: Command) => {
      const { gitLog } = await commands();
      await withContext(command, (context) => gitLog(context, job, commit));
    });
  git
    .command("deploy")
    .description("deploy the newest commit of a job or a preview again")
    .argument("<job>")
    .option("--no-wait", "do not wait until the job runs")
    .action(async (job: string, flags: { wait: boolean }, command: Command) => {
      const { gitDeploy } = await commands();
      await withContext(command, (context) => gitDeploy(context, job, flags.wait));
    });
  git
    .command("allow")
    .description("give a repository the grants that its newest commit needs, and deploy that")
    .argument("<job>")
    .option(...YES)
    .action(async (job: string, flags: { yes?: boolean }, command: Command) => {
      const { gitAllow } = await import("../commands/jobs/git-add.ts");
      await withContext(command, (context) => gitAllow(context, job, flags));
    });
  git
    .command("rm")
    .description("stop following; the job stays, and its previews go with their data")
    .argument("<job>")
    .option("-y, --yes", "do not ask before previews are removed")
    .action(async (job: string, flags: { yes?: boolean }, command: Command) => {
      const { gitRm } = await commands();
      await withContext(command, (context) => gitRm(context, job, flags));
    });
}

export function addDeployments(jobs: Command): void {
  jobs
    .command("deployments")
    .summary("list who has deployed which commit")
    .description("Lists the last deployment of each job, or the recent ones of one job.")
    .argument("[job]")
    .action(async (job: string | undefined, _flags: unknown, command: Command) => {
      const { deployments } = await commands();
      await withContext(command, (context) => deployments(context, job));
    });
}

function addGitAdd(git: Command): void {
  git
    .command("add")
    .description(
      "deploy a branch now and after each push; when repeated, it changes only the given settings",
    )
    .argument("<job>")
    .argument(
      "<url>",
      "an SSH address gets a deploy key; a private https one needs --git-token-file",
    )
    .option("--branch <branch>", "the branch to follow (default: the repository's default)")
    .option("-f, --file <file>", "a Compose file in the repository (repeatable)", collect)
    .option(
      "--git-token-file <file>",
      "read an access token for the host from this file; - is stdin",
    )
    .option("--env-file <file>", "import this file as the job's .env first")
    .option("--build-on <node>", "the node that builds while it is up (default: chosen by orch)")
    .option("--allow <grant>", "a grant, as for `orch token create` (repeatable)", collect)
    .option("--previews <pattern>", "give each branch that fits it a job, such as 'feature/*'")
    .option("--no-previews", "remove all previews with their data, and make no new ones")
    .option("--preview-domain <domain>", "give each preview a subdomain of this domain")
    .option("--preview-env-file <file>", "import this file as the .env of all previews first")
    .option("--preview-clone", "begin each preview with a copy of the job's data, and its grants")
    .option(
      "--preview-allow <what>",
      "outbound, schedules or none, as for a clone (repeatable)",
      collect,
    )
    .option("--preview-max <n>", "the most previews at a time (default: 5)")
    .option("--preview-ttl <duration>", "how long a preview lasts without a push (default: 7d)")
    .option(...YES)
    .option("--no-wait", "do not wait for the first deployment")
    .action(async (job: string, url: string, flags: AddFlags, command: Command) => {
      const { gitAdd } = await import("../commands/jobs/git-add.ts");
      await withContext(command, (context) => gitAdd(context, job, url, flags));
    });
}
