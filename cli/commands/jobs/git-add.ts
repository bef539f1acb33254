import { posix } from "node:path";
import type { RepositoryInput, RepositoryView } from "../../../contract/git.ts";
import { fault, OrchError } from "../../../lib/errors.ts";
import { decodeText } from "../../../lib/typed-text.ts";
import { HOOK_PATH, isWildcard } from "../../../state/names.ts";
import { canAsk, confirms, requireTerminal } from "../../confirm.ts";
import type { CommandContext } from "../../context.ts";
import { parseFlagDurationMs } from "../../duration.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson } from "../../output/output.ts";
import { Progress } from "../../output/progress.ts";
import { passwordIn, readPasswordFile } from "../../password.ts";
import { requireName } from "../../target.ts";
import { awaitRun, finishRun, repositoryOf } from "./git-wait.ts";
import { importOf, putVariables } from "./env.ts";
import { poll } from "../../client/poll.ts";

export interface AddFlags {
  readonly branch?: string;
  readonly file?: readonly string[];
  readonly gitTokenFile?: string;
  readonly envFile?: string;
  readonly buildOn?: string;
  readonly allow?: readonly string[];
  readonly previews?: string | false;
  readonly previewDomain?: string;
  readonly previewEnvFile?: string;
  readonly previewClone?: boolean;
  readonly previewAllow?: readonly string[];
  readonly previewMax?: string;
  readonly previewTtl?: string;
  readonly yes?: boolean;
  readonly wait: boolean;
}

type Previews = RepositoryInput["previews"];

const PREVIEWS = { max: 5, lifetimeMs: 7 * 86_400_000 } as const;
/** How long a person has to give the host the deploy key. */
const KEY_MS = 600_000;
const KEY_POLL_MS = 3_000;

/** `orch git add JOB URL` */
export async function gitAdd(
  context: CommandContext,
  job: string,
  url: string,
  flags: AddFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  requireName("job", job);
  const { gitTokenFile: tokenFile, allow = [] } = flags;
  const token = tokenFile && passwordIn(decodeText(readPasswordFile(tokenFile)), tokenFile);
  const old = (await client.get("/v1/repositories")).find((each) => each.job === job);
  const settings = {
    url,
    branch: flags.branch ?? old?.branch ?? null,
    files:
      flags.file?.map((file) => posix.normalize(file.replaceAll("\\", "/"))) ?? old?.files ?? [],
    builder: flags.buildOn ?? old?.builder ?? null,
    previews: previewsOf(flags, old?.previews ?? null),
  };
  for (const [path, previews] of [
    [flags.envFile, false],
    [flags.previewEnvFile, true],
  ] as const) {
    if (path === undefined) continue;
    const change = await importOf(client, job, path, { as: ".env", previews });
    await putVariables(client, job, { ...change, isForPreviews: previews, deploys: false });
  }
  // Other people may push to another repository.
  const grants = [...new Set([...(old?.url === url ? old.grants : []), ...allow])];
  const body = { ...settings, grants, token };
  const added = await client.write("PUT /v1/jobs/{name}/git", { name: job, body });
  if (json) printJson(added);
  const say = json || quiet ? (): void => undefined : note;
  const showKey = (): void => {
    say("Give the repository this deploy key. It needs no write access:");
    if (!json) print(added.deployKey ?? "");
  };
  if (!flags.wait && added.deployKey !== null) showKey();
  if (flags.wait) await awaitListing(context, job, added.deployKey === null ? null : showKey);
  if (flags.wait) await deployWithGrants(context, job, flags);
  const domains = await client.get("/v1/domains").catch(() => []);
  const served = domains.filter(({ domain }) => !isWildcard(domain));
  const domain = (served.find((each) => each.job === job) ?? served[0])?.domain;
  say("The cluster polls the repository every 30 s. To deploy at once, give it a webhook:");
  say(`  URL:    https://${domain ?? "ANY-DOMAIN-OF-THE-CLUSTER"}${HOOK_PATH}${job}`);
  say(`  Secret: ${added.hookSecret}`);
}

function previewsOf(flags: AddFlags, old: Previews): Previews {
  const { previews: pattern = old?.pattern ?? false, previewMax, previewTtl, previewAllow } = flags;
  if (pattern === false) {
    if (Object.keys(flags).every((flag) => !/^preview[A-Z]/.test(flag))) return null;
    throw usageError("The flags of previews need --previews", "Example: --previews 'feature/*'.");
  }
  const lifetimeMs =
    previewTtl === undefined
      ? (old?.lifetimeMs ?? PREVIEWS.lifetimeMs)
      : parseFlagDurationMs(previewTtl);
  if (lifetimeMs === null)
    throw usageError(`Invalid --preview-ttl "${previewTtl}"`, "Example: 3d.");
  if (!/^\d{1,9}$/.test(previewMax ?? "0"))
    throw usageError(`Invalid --preview-max "${previewMax}"`, "");
  const wanted = previewAllow?.filter((each) => each !== "none") ?? old?.allowed ?? [];
  const allowed = (["outbound", "schedules"] as const).filter((each) => wanted.includes(each));
  if (allowed.length < new Set(wanted).size)
    throw usageError("--preview-allow takes outbound, schedules or none", "");
  return {
    pattern,
    domain: flags.previewDomain?.toLowerCase().replace(/^\*\./, "") ?? old?.domain ?? null,
    max: Number(previewMax ?? old?.max ?? PREVIEWS.max),
    lifetimeMs,
    isClone: flags.previewClone ?? old?.isClone ?? false,
    allowed,
  };
}

/** Waits until the cluster has read the repository. `showKey` is null unless it uses SSH. */
async function awaitListing(
  context: CommandContext,
  job: string,
  showKey: (() => void) | null,
): Promise<void> {
  const { client, timeoutMs } = context;
  const progress = new Progress(context);
  const read = (): Promise<RepositoryView> => repositoryOf(client, job);
  try {
    progress.set({ key: job, text: "reads the repository" });
    let found = await poll(read, ({ isListed, problem }) => isListed || problem !== null, {});
    if (showKey !== null && !found.isListed) {
      progress.close();
      showKey();
      const retry = async (): Promise<RepositoryView> => {
        progress.set({ key: job, text: `waits for access (${found.problem})` });
        await client.write("POST /v1/jobs/{name}/git/deploy", { name: job });
        return read();
      };
      const limits = { limitMs: timeoutMs ?? (canAsk() ? KEY_MS : 0), everyMs: KEY_POLL_MS };
      found = await poll(retry, ({ isListed }) => isListed, limits);
    }
    const hint = `Correct that, and run the command again. The cluster keeps trying until \`orch git rm ${job}\`.`;
    if (found.problem !== null)
      throw new OrchError(fault("conflict", found.problem, hint, { job }));
  } finally {
    progress.close();
  }
}

/** `orch git allow JOB` */
export async function gitAllow(
  context: CommandContext,
  job: string,
  flags: Pick<AddFlags, "yes">,
): Promise<void> {
  requireName("job", job);
  await repositoryOf(context.client, job);
  await deployWithGrants(context, job, flags);
}

/** The cluster refuses a commit that lacks grants, and names them. So no list here can differ. */
async function deployWithGrants(
  context: CommandContext,
  job: string,
  { yes }: Pick<AddFlags, "yes">,
): Promise<void> {
  const { client, json, quiet } = context;
  for (;;) {
    const [run, repository] = [await awaitRun(context, job), await repositoryOf(client, job)];
    const lacking = run.grants.filter((grant) => !repository.grants.includes(grant));
    if (run.status !== "failed" || lacking.length === 0) return finishRun(context, run);
    if (!yes || !(json || quiet)) {
      note(
        `Commit ${run.commit?.slice(0, 8)} needs these grants. Whoever can push to ${run.branch} gets them:`,
      );
      for (const grant of lacking) note(`  ${grant}`);
    }
    if (!yes) requireTerminal({ grants: lacking });
    if (!yes && !(await confirms("Allow them?")))
      throw new OrchError(
        fault("conflict", "Nothing was deployed", `\`orch git allow ${job}\` asks again.`),
      );
    const body = { ...settingsOf(repository), grants: [...repository.grants, ...lacking] };
    await client.write("PUT /v1/jobs/{name}/git", { name: job, body });
    await awaitListing(context, job, null);
  }
}

function settingsOf({
  url,
  branch,
  files,
  builder,
  previews,
}: RepositoryView): Omit<RepositoryInput, "grants"> {
  return { url, branch, files, builder, previews };
}
