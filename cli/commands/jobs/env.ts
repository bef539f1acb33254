import { dirname, posix, relative, resolve, sep } from "node:path";
import { parseEnvFile, parseRawEnvFile } from "../../../compose/document/dotenv.ts";
import { readEnvText } from "../../../compose/document/files.ts";
import { invalidFault, ProblemList } from "../../../compose/document/problem.ts";
import { DOTENV, valuesOf } from "../../../compose/document/kept-variables.ts";
import type { VariablesChange, VariablesPutView } from "../../../contract/jobs/variables.ts";
import { OrchError } from "../../../lib/errors.ts";
import { decodeText } from "../../../lib/typed-text.ts";
import { counted, listInWords } from "../../../lib/words.ts";
import { ask } from "../../../runtime/local/prompt.ts";
import type { Client } from "../../client/client.ts";
import type { CommandContext } from "../../context.ts";
import { usageError } from "../../errors.ts";
import { note, print, printJson, printTable } from "../../output/output.ts";
import { passwordIn } from "../../password.ts";
import { findComposeFiles, MACHINE_FILES } from "../../submit/compose-files.ts";
import { readContent } from "../../submit/content.ts";
import { warningLines } from "../../submit/warning-lines.ts";
import { requireName } from "../../target.ts";
import { awaitVersion } from "./run.ts";

export interface ListFlags {
  readonly previews?: boolean;
  readonly showValues?: boolean;
}

export interface EnvFlags extends ListFlags {
  readonly deploy: boolean;
  readonly wait: boolean;
  readonly file?: string;
  readonly as?: string;
  readonly raw?: boolean;
  readonly all?: boolean;
}

type Change = Pick<VariablesChange, "file" | "values" | "whole">;

/** These choose the job and its files, which happens before the cluster is asked. */
function choosesJob(name: string): boolean {
  return /^COMPOSE_(?:PROJECT_NAME|FILE|PATH_SEPARATOR)$/.test(name);
}

/** `orch env set JOB KEY[=VALUE]…` */
export async function envSet(
  context: CommandContext,
  job: string,
  words: readonly string[],
  flags: EnvFlags,
): Promise<void> {
  const values = new Map<string, string>();
  if (!process.stdin.isTTY && words.filter((word) => !word.includes("=")).length > 1)
    throw usageError("Only one value can come from stdin", "Write KEY=VALUE for the others.");
  for (const word of words) {
    const [name = "", ...parts] = word.split("=");
    if (choosesJob(name)) throw usageError(`The cluster cannot keep ${name}`, "Set it in .env.");
    values.set(name, parts.length > 0 ? parts.join("=") : await readValue(name));
  }
  await change(
    context,
    job,
    { file: fileOf(flags.file), values: Object.fromEntries(values) },
    flags,
  );
}

async function readValue(name: string): Promise<string> {
  const value = process.stdin.isTTY
    ? await ask(`Value of ${name} (not shown): `, "hidden")
    : passwordIn(decodeText(await readContent("secret", name, "-")), "-");
  if (value !== "") return value;
  throw usageError(`There is no value for ${name}`, `For an empty one, write ${name}=.`);
}

/** `orch env rm JOB KEY…` */
export async function envRm(
  context: CommandContext,
  job: string,
  names: readonly string[],
  flags: EnvFlags,
): Promise<void> {
  if ((flags.all === true) === names.length > 0)
    throw usageError("Name variables, or add --all", "");
  const values = Object.fromEntries(names.map((name) => [name, null]));
  const whole = flags.all && ({ whole: "remove" } as const);
  await change(context, job, { file: fileOf(flags.file), values, ...whole }, flags);
}

/** `orch env import JOB FILE` */
export async function envImport(
  context: CommandContext,
  job: string,
  path: string,
  flags: EnvFlags,
): Promise<void> {
  requireName("job", job);
  await change(context, job, await importOf(context.client, job, path, flags), flags);
}

/** Reads an env file of this machine. Throws OrchError. */
export async function importOf(
  client: Client,
  job: string,
  path: string,
  { as, raw, previews }: Pick<EnvFlags, "as" | "raw" | "previews">,
): Promise<Change> {
  const file = fileOf(as ?? (path === "-" ? DOTENV : fromProject(path)));
  const bytes = await readContent("secret", file, path);
  const read = readEnvText({ ...MACHINE_FILES, read: () => ({ kind: "file", bytes }) }, path);
  if (read.kind !== "text") throw usageError(read.message, read.hint);
  // As under Compose, an env_file can use the variables of `.env`.
  const kept = await client.get("/v1/jobs/{name}/variables", { name: job, values: true, previews });
  const outer = file === DOTENV ? {} : valuesOf(kept, DOTENV);
  const reading = { problems: new ProblemList(), warnings: new ProblemList() };
  const settings = (raw ? parseRawEnvFile : parseEnvFile)(read.text, path, outer, reading);
  if (reading.problems.size > 0) throw new OrchError(invalidFault(path, reading.problems.list()));
  for (const line of warningLines(reading.warnings.list(), path)) note(line);
  const values = [...settings]
    .filter(([name]) => !choosesJob(name))
    .map(([name, { value }]) => [name, value]);
  return { file, values: Object.fromEntries(values), whole: raw ? "raw" : "dotenv" };
}

function fromProject(path: string): string {
  const [main] = findComposeFiles(process.cwd());
  const name = relative(main === undefined ? process.cwd() : dirname(main), resolve(path));
  if (!name.startsWith(`..${sep}`)) return name;
  throw usageError(
    `${path} is outside the project's folder`,
    "Say which file it stands in for, such as `--as .env`.",
  );
}

function fileOf(given: string = DOTENV): string {
  return posix.normalize(given.replaceAll(sep, "/"));
}

export function putVariables(
  client: Client,
  job: string,
  body: Change & Pick<VariablesChange, "isForPreviews" | "deploys">,
): Promise<VariablesPutView> {
  return client.write("POST /v1/jobs/{name}/variables", { name: job, body });
}

async function change(
  context: CommandContext,
  job: string,
  given: Change,
  { previews = false, deploy, wait }: EnvFlags,
): Promise<void> {
  const { client, json, quiet } = context;
  requireName("job", job);
  const put = await putVariables(client, job, {
    ...given,
    isForPreviews: previews,
    deploys: deploy,
  });
  const { changed, version, reason, warnings } = put;
  const say = json || quiet ? (): void => undefined : note;
  const names = changed.length > 3 ? counted(changed.length, "variable") : listInWords(changed);
  const owner = `${given.file} of ${previews ? `the previews of ${job}` : job}`;
  say(changed.length === 0 ? `No value in ${owner} has changed.` : `Changed ${names} in ${owner}.`);
  if (given.whole !== undefined && given.whole !== "remove" && given.file !== DOTENV)
    say(
      `It stands in for \`env_file: ${given.file}\`. To fill \${…}, import it with \`--as .env\`.`,
    );
  for (const line of warningLines(warnings, "")) say(line);
  if (version !== null && wait)
    await awaitVersion({ ...context, json: false, quiet: json || quiet }, job, version);
  else if (version !== null) say(`Job ${job} was submitted as version ${version}.`);
  else if (changed.length > 0 && (reason !== "" || previews || !deploy)) {
    const isFollowed = (await client.get("/v1/repositories")).some((each) => each.job === job);
    const next =
      isFollowed && !previews
        ? `The next push or \`orch git deploy ${job}\``
        : "The next deployment";
    say(`${reason && `Nothing was deployed, because ${reason}. `}${next} uses the new values.`);
  } else if (changed.length > 0) say(`No service of ${job} changes by that.`);
  if (json) printJson(put);
}

/** `orch env ls JOB` */
export async function envLs(
  { client, json, quiet }: CommandContext,
  job: string,
  { previews, showValues: values }: ListFlags,
): Promise<void> {
  requireName("job", job);
  const view = await client.get("/v1/jobs/{name}/variables", { name: job, previews, values });
  if (json) return printJson(view);
  const rows = view.variables.toSorted((a, b) =>
    `${a.file}\0${a.name}` < `${b.file}\0${b.name}` ? -1 : 1,
  );
  if (quiet) return rows.forEach(({ name }) => print(name));
  printTable(
    ["NAME", "FILE", ...(values ? ["VALUE"] : [])],
    rows.map(({ name, file, value }) => [name, file].concat(values ? [value] : [])),
  );
}
