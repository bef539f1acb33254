import type { CloneInput, CloneView } from "../../../contract/data/clones.ts";
import { OrchError } from "../../../lib/errors.ts";
import { listInWords } from "../../../lib/words.ts";
import type { Permission } from "../../../state/data/clones.ts";
import { choiceOf, resultOf } from "../../backup/repository.ts";
import { confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { requireRoutes } from "../../ingress/job-routes.ts";
import { noteIsolation, PERMISSIONS } from "../../output/isolation.ts";
import { note, print, printJson } from "../../output/output.ts";
import { requireName } from "../../target.ts";
import { failureOf, followClone, gapLines, sourceText } from "../../wait/clone.ts";
import { waitForJob } from "../../wait/job.ts";
import { parseId } from "../volumes/snapshots.ts";
import { isDomain } from "../../../state/names.ts";

/** The default timeout, as for `orch run`. */
const WAIT_MS = 300_000;

export interface CloneFlags {
  readonly at?: string;
  readonly snapshot?: string;
  readonly from?: string;
  readonly domain?: string;
  readonly allow?: readonly string[];
  readonly without?: readonly string[];
}

/** `orch job clone JOB NEW` */
export async function jobClone(
  context: CommandContext,
  of: string,
  name: string,
  flags: CloneFlags,
): Promise<void> {
  const { client } = context;
  const { at, snapshot, from: target, domain, allow = [], without } = flags;
  requireName("job", name);
  if (snapshot !== undefined && (at ?? target) !== undefined)
    throw usageError("--snapshot already names the data", "Leave out --at and --from.");
  if (domain !== undefined && !isDomain(domain.toLowerCase()))
    throw usageError(`--domain: "${domain}" is no domain`, "Write it like stage.example.com.");
  const allowed = permissionsIn(allow);
  // This also learns the cluster's date.
  await client.get("/v1/jobs/{name}/snapshots", { name: of });
  const body: CloneInput = {
    name,
    atMs: choiceOf(at === undefined ? {} : { at }, client.dateMs).atMs,
    snapshot: snapshot === undefined ? undefined : parseId(of, snapshot),
    target,
    domain: domain?.toLowerCase(),
    allowed,
    without,
  };
  const lines = client.askLines("/v1/jobs/{name}/clones", { name: of, body });
  const clone = await followClone(context, await resultOf(context, lines));
  if (clone.failure !== null)
    throw new OrchError(failureOf(`The clone ${name} has failed, and was removed`, clone.failure));
  if (!context.json) gapLines(clone).forEach((line) => note(line));
  const data = sourceText(clone, client.dateMs);
  const done = `Job ${name} runs version ${clone.version} of ${of}, with the data ${data}.`;
  await finish(context, clone, done, `\`orch down -v ${name}\` deletes the clone.`);
}

/** `orch job rename JOB NEW` */
export async function jobRename(
  context: CommandContext,
  of: string,
  name: string,
  { yes }: { readonly yes?: boolean },
): Promise<void> {
  const { client } = context;
  requireName("job", name);
  await client.get("/v1/jobs/{name}/snapshots", { name: of });
  if (name === of) throw usageError(`Job ${of} already has that name`, "Choose another one.");
  if (yes !== true) {
    note(
      `${of} stops while its data is copied, and then starts as ${name}. Its domains answer 503 meanwhile. Its steps and its batch services without a schedule run again.`,
    );
    requireTerminal();
    if (!(await confirms("Rename?"))) return note("Nothing was changed.");
  }
  const lines = client.askLines("/v1/jobs/{name}/rename", { name: of, body: { name } });
  const clone = await followClone(context, await resultOf(context, lines));
  if (clone.failure !== null) throw new OrchError(failureOf(`${of} keeps its name`, clone.failure));
  const { common = [] } = clone;
  const rest =
    common.length === 0
      ? `${of} stays stopped with its old data, until you run \`orch down -v ${of}\`.`
      : `${of} stays stopped until you run \`orch down -v ${of}\`. It has no old copy of ${listInWords(common)}, which ${name} now writes to, so it cannot run beside ${name}.`;
  const done = `Job ${of} is now ${name}. Write \`name: ${name}\` into its file.\n${rest}`;
  await finish(
    context,
    clone,
    done,
    `To go back, run \`orch stop --wait ${name}\` and \`orch start ${of}\`.`,
  );
}

/** `undo` is added to the hint if the job does not come up. */
async function finish(
  context: CommandContext,
  { job: name }: CloneView,
  done: string,
  undo: string,
): Promise<void> {
  const { client, json, quiet, timeoutMs } = context;
  const progress = !json && !quiet;
  let job = await client.get("/v1/jobs/{name}", { name });
  try {
    const terms = { version: job.version, changed: true, isPatient: timeoutMs === null, progress };
    const limits = { timeoutMs: timeoutMs ?? WAIT_MS, signal: null };
    if (job.status !== "stopped")
      ({ job } = await waitForJob(client, { name, ...terms, ...limits }));
    if (
      job.status !== "stopped" &&
      (job.services.some(({ routes }) => routes) || job.deployment?.failure)
    )
      await requireRoutes(context, job);
  } catch (error) {
    if (!(error instanceof OrchError)) throw error;
    throw new OrchError({ ...error.fault, hint: `${error.fault.hint} ${undo}`.trim() }, error);
  }
  if (json) return printJson(job);
  if (quiet) return print(name);
  note(done);
  noteIsolation(job, note);
}

/** `orch job allow JOB WHAT…` and `orch job deny JOB WHAT…` */
export async function jobAllow(
  { client, json, quiet }: CommandContext,
  name: string,
  words: readonly string[],
  isAllowed: boolean,
): Promise<void> {
  const body = { permissions: permissionsIn(words), isAllowed };
  await client.write("POST /v1/jobs/{name}/clone/permissions", { name, body });
  const job = await client.get("/v1/jobs/{name}", { name });
  if (json) return printJson(job);
  if (quiet) return print(name);
  if (job.isolation === undefined) note(`Job ${name} is no longer isolated.`);
  noteIsolation(job, note);
}

function permissionsIn(words: readonly string[]): readonly Permission[] {
  const named = words.flatMap((word) => word.split(","));
  const unknown = named.find((word) => !PERMISSIONS.some((each) => each === word));
  if (unknown === undefined) return PERMISSIONS.filter((each) => named.includes(each));
  throw usageError(`"${unknown}" cannot be allowed`, `There are ${listInWords(PERMISSIONS)}.`);
}

/** `orch down -v CLONE`. Returns false if the job is no clone. */
export async function downClone(
  context: CommandContext,
  name: string,
  { yes }: { readonly yes?: boolean },
): Promise<boolean> {
  const { client, json, quiet } = context;
  const clone = await findClone(context, name);
  if (clone === null || clone.phase === "gone" || !["clone", "verify"].includes(clone.purpose))
    return false;
  if (yes !== true) {
    requireTerminal();
    if (!(await confirms(`Remove ${name}, a clone of ${clone.of}, and delete all its data?`))) {
      note("Nothing was removed.");
      return true;
    }
  }
  await client.remove("/v1/jobs/{name}/clone", { name });
  await followClone(context, clone);
  if (json) printJson([{ name }]);
  else if (quiet) print(name);
  else note(`The clone ${name} was removed with its data.`);
  return true;
}

function findClone({ client }: CommandContext, name: string): Promise<CloneView | null> {
  return client.find("/v1/jobs/{name}/clone", { name });
}
