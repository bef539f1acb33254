import type { CloneView } from "../../../contract/data/clones.ts";
import { type Fault, fault, faultOf, OrchError } from "../../../lib/errors.ts";
import { resultOf } from "../../backup/repository.ts";
import { poll } from "../../client/poll.ts";
import type { CommandContext } from "../../context.ts";
import { formatAge } from "../../duration.ts";
import { note, print, printJson } from "../../output/output.ts";
import { failureOf, followClone, gapLines, sourceText } from "../../wait/clone.ts";
import { followOperations } from "../../wait/operations.ts";

/** `orch backup verify [NAME] [--job JOB]`. After a failure, the other jobs go on. */
export async function backupVerify(
  context: CommandContext,
  chosen: string | undefined,
  flags: { readonly job?: readonly string[] },
): Promise<void> {
  const { client, json, quiet } = context;
  const results: CloneView[] = [];
  const unsaved: Fault[] = [];
  for (const { target, job } of await wanted(context, chosen, flags.job)) {
    const begun = await begin(context, target, job);
    if ("code" in begun) {
      unsaved.push(begun);
      continue;
    }
    const result = await followClone(context, begun);
    results.push(result);
    if (json || result.failure !== null) continue;
    const [data, took] = [sourceText(result, client.dateMs), formatAge(result.tookMs ?? 0)];
    if (quiet) print(job);
    else note(`Proven: ${job} works with the data ${data}. That took ${took}.`);
    for (const line of gapLines(result)) note(line);
  }
  if (json) printJson(results);
  const failures = results.flatMap(({ of, source, failure }) => {
    if (failure === null || source.kind !== "backup") return [];
    const look = `To look into it, run \`orch job clone ${of} ${of}-test --from ${source.target}\`.`;
    const what = `The backup of ${of} in ${source.target} is not proven`;
    return failureOf(what, { ...failure, hint: failure.hint || look });
  });
  failures.push(...unsaved);
  const [first] = failures;
  if (first !== undefined)
    throw new OrchError({ ...first, message: failures.map(({ message }) => message).join("\n") });
}

async function wanted(
  { client }: CommandContext,
  chosen: string | undefined,
  jobs: readonly string[] | undefined,
): Promise<readonly { readonly target: string; readonly job: string }[]> {
  const targets = (await client.get("/v1/backup-targets")).filter(
    ({ name }) => name === (chosen ?? name),
  );
  const hint = "`orch backup ls` shows the targets, and what each leaves out.";
  const missing = (message: string): OrchError => new OrchError(fault("not-found", message, hint));
  if (targets.length === 0)
    throw missing(`There is no backup target${chosen ? ` "${chosen}"` : ""}`);
  const all = targets.flatMap(({ name: target, proofs }) =>
    proofs.flatMap(({ job }) => (jobs?.includes(job) === false ? [] : { target, job })),
  );
  const lacking = jobs?.find((name) => !all.some(({ job }) => job === name));
  if (lacking !== undefined) await client.get("/v1/jobs/{name}", { name: lacking });
  if (lacking !== undefined) throw missing(`No data of job "${lacking}" is backed up`);
  if (all.length === 0) throw missing("No job has data that is backed up");
  return all;
}

/** Waits for its turn and for a first backup. Returns a fault if there is none, or no time. */
async function begin(
  context: CommandContext,
  name: string,
  job: string,
): Promise<CloneView | Fault> {
  const { client, timeoutMs } = context;
  const ask = async (): Promise<CloneView | Fault> => {
    try {
      const lines = client.askLines("/v1/backup-targets/{name}/verify", { name, body: { job } });
      return await resultOf(context, lines);
    } catch (error) {
      const failure = faultOf(error);
      const { isBusy, job: rival, index } = failure.details;
      if (failure.code === "not-found") return failure;
      if (isBusy !== true) throw error;
      if (typeof rival === "string") {
        const other = await client.get("/v1/jobs/{name}/clone", { name: rival });
        if (!context.json && !context.quiet)
          note(`Waiting for an earlier verification of ${other.of}, because one runs at a time.`);
        await followClone({ ...context, quiet: true }, other);
      } else if (typeof index === "number") await followOperations(context, index);
      return failure;
    }
  };
  // A repeat after a lost answer would verify twice.
  const options = { limitMs: timeoutMs ?? Infinity, isSilence: () => false };
  return poll(ask, (seen) => !("code" in seen) || seen.code === "not-found", options);
}
