import type { DeploymentEntry } from "../../../contract/git.ts";
import { listInWords } from "../../../lib/words.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { requireName } from "../../target.ts";
import { awaitRun, finishRun, repositoryOf } from "./git-wait.ts";
import { lastLines, outputLines } from "../../wait/job-errors.ts";
import { hiding, keptBy } from "../../submit/kept-variables.ts";

function commitText({ commit, isDirty }: DeploymentEntry): string {
  return commit === null ? "-" : `${commit.slice(0, 8)}${isDirty ? "-dirty" : ""}`;
}

function ageOf({ time }: DeploymentEntry, nowMs: number): string {
  return formatAge(nowMs - Date.parse(time));
}

/** `orch job deployments [JOB]` */
export async function deployments(
  { client, json, quiet }: CommandContext,
  job: string | undefined,
): Promise<void> {
  if (job !== undefined) requireName("job", job);
  const entries = await client.get("/v1/deployments", { job });
  if (json) return printJson(entries);
  if (quiet) return entries.forEach((each) => print(`${each.job} ${each.commit ?? "-"}`));
  printTable(
    ["JOB", "VERSION", "STATUS", "AGE", "COMMIT", "BRANCH", "SENDER", "BY", "SUBJECT"],
    entries.map((each) => [
      each.job,
      String(each.version ?? "-"),
      each.status,
      ageOf(each, client.dateMs),
      commitText(each),
      each.branch ?? "-",
      each.sender ?? "-",
      each.by ?? "-",
      // A version that was not submitted has the commit of an earlier one.
      (each.run === null && each.cause !== "was submitted" ? `(${each.cause})` : each.subject) ??
        "-",
    ]),
    (row) => (entries[row]?.status === "failed" ? "red" : null),
  );
  const failed = entries.find(({ status, run }) => status === "failed" && run !== null);
  if (failed)
    note(`\`orch git log ${failed.job} ${commitText(failed)}\` says why that commit has failed.`);
}

/** `orch git ls` */
export async function gitLs({ client, json, quiet }: CommandContext): Promise<void> {
  const repositories = await client.get("/v1/repositories");
  if (json) return printJson(repositories);
  if (quiet) return repositories.forEach(({ job }) => print(job));
  printTable(
    ["JOB", "BRANCH", "COMMIT", "STATUS", "AGE", "FROM OR AT"],
    repositories.flatMap(({ job, url, branch, branches }) => [
      ...(branches.some((each) => each.job === job)
        ? []
        : [[job, branch ?? "-", "-", "-", "-", url]]),
      ...branches.map(({ last, domain, ...each }) => [
        each.job,
        each.branch,
        commitText(last),
        each.isHeld ? "rolled back" : last.status,
        ageOf(last, client.dateMs),
        each.job === job ? url : domain === null ? "-" : `https://${domain}`,
      ]),
    ]),
  );
  for (const { job, problem, waiting, previews, grants } of repositories) {
    if (grants.length > 0) note(`${job} has the grants ${listInWords(grants)}.`);
    if (problem !== null) note(`Warning: pushes of ${job} are not deployed. ${problem}`);
    if (waiting.length > 0)
      note(
        `${job} has its ${previews?.max} previews, so ${listInWords(waiting.slice(0, 10))} must wait.`,
      );
  }
}

/** `orch git log JOB [COMMIT]` */
export async function gitLog(
  { client, json }: CommandContext,
  job: string,
  commit: string | undefined,
): Promise<void> {
  requireName("job", job);
  const run = await client.get("/v1/jobs/{name}/git/log", { name: job, commit });
  if (json) return printJson(run);
  print(
    `Commit ${commitText(run)} of ${run.branch}, by ${run.sender ?? "-"}: ${run.subject ?? "-"}`,
  );
  for (const line of run.log.split("\n").filter(Boolean)) print(line);
  print(`Status: ${run.status}${run.cause && ` (${run.cause})`}`);
  const output = await lastLines(client, {
    code: "update-rolled-back",
    cause: run.cause,
    task: run.task,
  });
  const withoutValues = hiding(output.length > 0 ? await keptBy(client)(job) : null);
  for (const line of outputLines(run.task, output)) print(withoutValues(line));
}

/** `orch git deploy JOB` */
export async function gitDeploy(
  context: CommandContext,
  job: string,
  wait: boolean,
): Promise<void> {
  requireName("job", job);
  const written = await context.client.write("POST /v1/jobs/{name}/git/deploy", { name: job });
  if (wait) await finishRun(context, await awaitRun(context, job));
  if (context.json) printJson(written);
}

/** `orch git rm JOB` */
export async function gitRm(
  { client, json, quiet }: CommandContext,
  job: string,
  { yes }: { readonly yes?: boolean },
): Promise<void> {
  requireName("job", job);
  const repository = await repositoryOf(client, job);
  const previews = repository.branches.flatMap((each) => (each.job === job ? [] : each.job));
  if (repository.job === job && previews.length > 0 && !yes) {
    requireTerminal({ previews });
    if (!(await confirms(`Remove ${listInWords(previews)}, with all data?`))) return;
  }
  const written = await client.remove("/v1/jobs/{name}/git", { name: job });
  if (json) printJson(written);
  else if (!quiet)
    note(`Job ${job} no longer follows ${repository.url}. Remove its key and webhook there.`);
}
