import { textAt, valueAt } from "../../compose/document/tree.ts";
import { fault, OrchError } from "../../lib/errors.ts";
import { jobNameFrom } from "../../state/names.ts";
import { readComposeFiles } from "./project-files.ts";

/**
 * Explains a service that this folder's Compose file has, but the cluster lacks. `text` is
 * `SERVICE` or `JOB.SERVICE`. Null if the file does not have it, or cannot be read.
 */
export async function undeployedError(text: string): Promise<OrchError | null> {
  const active = await findInFile(text, []);
  const found = active ?? (await findInFile(text, ["*"]));
  if (found === null) return null;
  const { file, service } = found;
  const [why, flag] = active ? ["", ""] : [", because its profile is not active", " --profile '*'"];
  return new OrchError(
    fault(
      "not-found",
      `${file} has the service ${service}, but it is not deployed${why}`,
      `\`orch run${flag} --only ${service}\` deploys it and runs its own command. After that, \`orch task run ${service}\` works too.`,
      { service },
    ),
  );
}

async function findInFile(
  text: string,
  profiles: readonly string[],
): Promise<{ readonly file: string; readonly service: string } | null> {
  const choice = { files: [], name: null, profiles, envFiles: [] };
  const project = await readComposeFiles(choice).catch(() => null);
  if (project === null) return null;
  const { document, name, defaultName, file } = project;
  const prefix = `${name ?? jobNameFrom(textAt(document, "name") || defaultName)}.`;
  const service = text.startsWith(prefix) ? text.slice(prefix.length) : text;
  const services = valueAt(document, "services");
  return services && valueAt(services, service) ? { file, service } : null;
}
