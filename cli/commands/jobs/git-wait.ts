import type { DeploymentEntry, RepositoryView } from "../../../contract/git.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import type { Client } from "../../client/client.ts";
import { awaitVersion } from "./run.ts";
import type { CommandContext } from "../../context.ts";
import { note } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { poll } from "../../client/poll.ts";

/** Returns the repository of a job or a preview. Throws OrchError `not-found`. */
export async function repositoryOf(client: Client, job: string): Promise<RepositoryView> {
  const all = await client.get("/v1/repositories");
  const found = all.find((each) => each.job === job || each.branches.some((it) => it.job === job));
  if (found !== undefined) return found;
  const hint = "`orch git ls` lists the jobs that do.";
  throw new OrchError(fault("not-found", `Job "${job}" follows no repository`, hint, { job }));
}

/** Waits until the newest commit of a job is submitted, or has failed before that. */
export async function awaitRun(context: CommandContext, job: string): Promise<DeploymentEntry> {
  const progress = new Progress(context);
  const read = async (): Promise<DeploymentEntry | null> => {
    const { branches, problem, isListed } = await repositoryOf(context.client, job);
    const run = branches.find((each) => each.job === job)?.last;
    if (isListed && run && run.status !== "queued" && run.status !== "building") return run;
    if (problem !== null) throw new OrchError(fault("conflict", problem, "", { job }));
    const doing = `${run?.status === "building" ? "is built" : "waits"} ${run?.cause}`.trim();
    if (run) progress.set({ key: job, text: `commit ${run.commit?.slice(0, 8)} ${doing}` });
    return null;
  };
  const limits = { limitMs: context.timeoutMs ?? Infinity };
  const run = await poll(read, (found) => found !== null, limits).finally(() => progress.close());
  if (run !== null) return run;
  const hint = `The cluster goes on. \`orch git log ${job}\` shows the outcome.`;
  throw new OrchError(fault("rollout-failed", `The commit of ${job} is not deployed yet`, hint));
}

/** Follows the deployment of a submitted commit. Throws OrchError with the log of any other one. */
export async function finishRun(context: CommandContext, run: DeploymentEntry): Promise<void> {
  const { job, version, commit, cause } = run;
  if (version !== null)
    return awaitVersion(
      { ...context, json: false, quiet: context.json || context.quiet },
      job,
      version,
    );
  const { log } = await context.client.get("/v1/jobs/{name}/git/log", { name: job });
  if (!context.json) for (const line of log.trimEnd().split("\n")) note(`  ${line}`);
  const message = `Commit ${commit?.slice(0, 8)} was not deployed: ${cause || "it was superseded"}`;
  const retry = `The next push is tried. \`orch git deploy ${job}\` tries this one again.`;
  const hint = run.grants.length > 0 ? "" : retry;
  throw new OrchError(fault("conflict", message, hint, { job, commit }));
}
